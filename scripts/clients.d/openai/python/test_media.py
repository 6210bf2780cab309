"""Pictures, audio, moderation and batches work with the SDK's own uploads and downloads, and are charged."""

import base64
import io
import json
import wave

import openai
import pytest
from tenants import until


def silence(seconds):
    file = io.BytesIO()
    with wave.open(file, "wb") as sound:
        sound.setparams((1, 2, 16_000, 0, "NONE", ""))
        sound.writeframes(bytes(32_000 * seconds))
    return ("silence.wav", file.getvalue())


def test_a_picture_is_made_and_edited(tenant):
    images = tenant.client().images
    made = images.generate(model="gpt-image-1", prompt="A harbour")
    picture = ("harbour.png", base64.b64decode(made.data[0].b64_json))
    edited = images.edit(model="gpt-image-1", prompt="At night", image=[picture, picture])
    assert tenant.used() == made.usage.total_tokens + edited.usage.total_tokens > 0


def test_a_recording_is_transcribed(tenant):
    heard = tenant.client().audio.transcriptions.create(model="gpt-4o-transcribe", file=silence(3))
    assert heard.text
    assert tenant.used() == heard.usage.total_tokens > 0


def test_speech_and_moderation_are_counted(tenant):
    client = tenant.client()
    spoken = client.audio.speech.create(model="tts-1", voice="alloy", input="Hello, harbour", response_format="pcm")
    # One second of 24 000 samples.
    assert len(spoken.content) == 48_000
    until("the speech is settled", lambda: tenant.quota()["held"] == 0)
    assert tenant.used() > 0
    assert not client.moderations.create(input="Hello").results[0].flagged


def test_a_batch_is_charged_by_its_results_and_belongs_to_its_tenant(tenant):
    client = tenant.client()
    body = {"model": "large", "messages": [{"role": "user", "content": "Hello"}]}
    lines = [json.dumps({"custom_id": name, "method": "POST", "url": "/v1/chat/completions", "body": body}) for name in "ab"]
    file = client.files.create(file=("lines.jsonl", "\n".join(lines).encode()), purpose="batch")
    batch = client.batches.create(input_file_id=file.id, endpoint="/v1/chat/completions", completion_window="24h")
    output = until("the batch has ended", lambda: client.batches.retrieve(batch.id).output_file_id)
    results = [json.loads(line)["response"]["body"] for line in client.files.content(output).text.splitlines()]
    assert len(results) == 2
    assert tenant.used() == sum(result["usage"]["total_tokens"] for result in results)
    assert [listed.id for listed in client.batches.list()] == [batch.id]

    other = type(tenant)(f"{tenant.name}-other").client()
    assert not list(other.batches.list())
    with pytest.raises(openai.NotFoundError):
        other.files.content(output)
