"""A provider whose model repeats the last message, or calls the first tool with this message as the arguments.

So a test decides what the model says, which the stand-in of Holdfast does not offer. Speaks OpenAI's chat completions and
Anthropic's messages. Prints its address when it is ready.
"""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def text_of(message):
    """The text of a message. Results of tools count as text."""
    content = message["content"]
    if isinstance(content, str):
        return content
    return "".join(part["text"] if "text" in part else text_of(part) for part in content)


def called(asked):
    """The name of the tool that is called, if any. A result of a tool is only repeated."""
    last = asked["messages"][-1]
    has_result = last["role"] == "tool" or "tool_result" in [part["type"] for part in last["content"] if isinstance(part, dict)]
    if has_result or not asked.get("tools"):
        return None
    tool = asked["tools"][0]
    return tool.get("function", tool)["name"]


def chat(asked):
    """The answer to a chat, as one document and as events."""
    text, tool = text_of(asked["messages"][-1]), called(asked)
    usage = {"prompt_tokens": 10, "completion_tokens": 5, "total_tokens": 15}
    call = {"id": "call_1", "type": "function", "function": {"name": tool, "arguments": text}}
    message = {"role": "assistant", "content": None, "tool_calls": [call]} if tool else {"role": "assistant", "content": text}
    reason = "tool_calls" if tool else "stop"

    def document(kind, choice):
        choices = [{"index": 0, "logprobs": None, **choice}] if choice else []
        return {"id": "chatcmpl-1", "object": kind, "created": 1, "model": asked["model"], "choices": choices}

    # Half of the arguments come later.
    half = len(text) // 2
    begun = {**call, "index": 0, "function": {"name": tool, "arguments": text[:half]}}
    rest = {"index": 0, "function": {"arguments": text[half:]}}
    deltas = [{**message, "tool_calls": [begun]}, {"tool_calls": [rest]}] if tool else [message]
    events = [document("chat.completion.chunk", {"delta": delta, "finish_reason": None}) for delta in deltas]
    events.append(document("chat.completion.chunk", {"delta": {}, "finish_reason": reason}))
    if asked.get("stream_options", {}).get("include_usage"):
        events.append({**document("chat.completion.chunk", None), "usage": usage})
    whole = document("chat.completion", {"message": message, "finish_reason": reason})
    return {**whole, "usage": usage}, [f"data: {json.dumps(event)}\n\n" for event in events] + ["data: [DONE]\n\n"]


def messages(asked):
    """The answer to a message, as one document and as events."""
    text, tool = text_of(asked["messages"][-1]), called(asked)
    usage = {"input_tokens": 10, "output_tokens": 5}
    block = {"type": "tool_use", "id": "toolu_1", "name": tool, "input": {}} if tool else {"type": "text", "text": ""}
    delta = {"type": "input_json_delta", "partial_json": text} if tool else {"type": "text_delta", "text": text}
    ended = {"stop_reason": "tool_use" if tool else "end_turn", "stop_sequence": None}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "model": asked["model"], "usage": usage}
    events = [
        {"type": "message_start", "message": {**message, "content": [], "stop_reason": None, "stop_sequence": None}},
        {"type": "content_block_start", "index": 0, "content_block": block},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": ended, "usage": usage},
        {"type": "message_stop"},
    ]
    content = {**block, "input": json.loads(text)} if tool else {**block, "text": text}
    return {**message, **ended, "content": [content]}, [f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        path = self.path.partition("?")[0]
        whole, events = messages(asked) if path.endswith("/messages") else chat(asked)
        answer = "".join(events) if asked.get("stream") else json.dumps(whole)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream" if asked.get("stream") else "application/json")
        self.end_headers()
        self.wfile.write(answer.encode())

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
