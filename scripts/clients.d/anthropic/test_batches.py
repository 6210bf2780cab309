"""The SDK follows `results_url` through the gateway, and the batch is charged by its results."""

from tenants import until


def test_a_batch_is_charged_by_its_results(tenant):
    batches = tenant.client().messages.batches
    params = {"model": "large", "max_tokens": 50, "messages": [{"role": "user", "content": "Hello"}]}
    batch = batches.create(requests=[{"custom_id": name, "params": params} for name in "ab"])
    until("the batch has ended", lambda: batches.retrieve(batch.id).processing_status == "ended")
    usages = [line.result.message.usage for line in batches.results(batch.id)]
    assert len(usages) == 2
    assert tenant.used() == sum(usage.input_tokens + usage.output_tokens for usage in usages)
