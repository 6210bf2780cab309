// After a hang-up, a response of Node.js emits no further event. So this watches what the handler does with it.
const connectionOf = (req) => req.socket;
export function hasLeft(req, res) {
    return res.destroyed === true || connectionOf(req)?.destroyed === true;
}
/** Calls the listener once. A response that is queued behind another one on its connection gets no event of its own. */
export function onClose(req, res, listener) {
    const connection = connectionOf(req);
    let isClosed = false;
    const close = () => {
        if (isClosed)
            return;
        isClosed = true;
        connection?.off?.("close", close);
        listener();
    };
    res.once("close", close);
    connection?.once?.("close", close);
}
/** Ways to begin a body. After a hang-up, none of them need ever end the response. */
const BODY_METHODS = ["write", "sendFile", "destroy"];
/** Resolves when the handler calls this method. */
function waitForCall(res, name) {
    const methods = res;
    const method = methods[name];
    return new Promise((resume) => {
        if (typeof method !== "function")
            return;
        methods[name] = (...values) => {
            resume();
            return method.apply(res, values);
        };
    });
}
export function waitForEnd(res) {
    return waitForCall(res, "end");
}
export async function waitForBody(res) {
    await Promise.race(BODY_METHODS.map((name) => waitForCall(res, name)));
}
/** Call this before the handler runs: a stream may be piped long before its first byte. */
export function waitForPipe(res) {
    const stream = res;
    return new Promise((resume) => stream.once("pipe", resume));
}
