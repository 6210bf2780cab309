/** Sends a request once. */
export async function attempt(http, request, timeoutMs) {
    const url = http.gateways.choose(request.id);
    const sentAt = performance.now();
    const reply = await send(http, url, request, timeoutMs);
    http.breaker.note(request, url, reply, sentAt);
    return http.gateways.note(request.id, url, reply);
}
/** False for the page of a proxy, and for the answer to another request. */
function isAnswerTo({ id, answerHas, subject }, document) {
    const member = document[answerHas ?? "id"];
    if (answerHas ? (typeof member !== "object" || member === null) && typeof member !== "boolean" : typeof member !== "string")
        return false;
    if (id !== "" && member === id)
        return true;
    if (id !== "" && !subject)
        return false;
    return Object.entries(subject ?? {}).every(([name, value]) => value === undefined || !(name in document) || document[name] === value);
}
async function send(http, url, request, timeoutMs) {
    const answer = await http.send({ method: request.method, base: url, path: request.path, body: request.body, timeoutMs });
    if ("why" in answer)
        return { kind: answer.wasSent ? "lost" : "none", why: answer.why };
    const { status } = answer;
    if (status >= 200 && status < 300) {
        if (isAnswerTo(request, answer.document))
            return { kind: "done", answer };
        return { kind: "lost", answer, why: `the answer of ${url} is not a receipt for this request` };
    }
    // The gateway has stored the settlement, and sends it when the ledger is back.
    if (answer.document["journaled"] === true) {
        return { kind: "done", answer: { ...answer, document: { id: request.id, journaled: true } } };
    }
    const detail = answer.document["detail"];
    const why = typeof detail === "string" ? detail : `${url} answered with HTTP ${status}`;
    return { kind: kindOf(answer), answer, why };
}
/** How long to wait before the next attempt, as the gateway or a proxy says. */
export function retryAfterMs({ document, headers }) {
    const ms = document["retry_after_ms"];
    if (typeof ms === "number")
        return ms;
    const header = headers["retry-after"];
    if (header === undefined)
        return undefined;
    const waitMs = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
    return Number.isNaN(waitMs) ? undefined : Math.max(waitMs, 0);
}
export function reasonOf({ document }) {
    return typeof document["reason"] === "string" ? document["reason"] : undefined;
}
export function isRejection(answer) {
    return answer.status === 429 && (reasonOf(answer) ?? "").startsWith("REJECTED");
}
/** Proxies send 408, 429 and 5xx too, and then nobody knows what the gateway did. */
function kindOf(answer) {
    const effect = answer.document["effect"];
    if (effect === "unknown")
        return "lost";
    if (isRejection(answer))
        return "refused";
    if (answer.status >= 500 || [408, 425, 429].includes(answer.status))
        return effect === "none" ? "none" : "lost";
    return "refused";
}
