// After a hang-up, a response of Node.js emits no further event. So this watches what the handler does with it.
import { unref } from "../background.js";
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
/** A handler that has begun its body counts as finished after so long without a write. */
const QUIET_MS = 2_000;
function onCall(res, name, listener) {
    const methods = res;
    const method = methods[name];
    if (typeof method !== "function")
        return;
    methods[name] = (...values) => {
        listener();
        return method.apply(res, values);
    };
}
export function waitForEnd(res) {
    return new Promise((resume) => onCall(res, "end", resume));
}
/** Resolves when the handler has begun a body, and has then been quiet. `begun` tells of a body that began in another way. */
export function waitForQuiet(res, begun) {
    return new Promise((resume) => {
        let timer;
        const restart = () => {
            clearTimeout(timer);
            timer = unref(setTimeout(resume, QUIET_MS));
        };
        void begun.then(restart);
        for (const name of BODY_METHODS)
            onCall(res, name, restart);
    });
}
/** Call this before the handler runs: a stream may be piped long before its first byte. */
export function waitForPipe(res) {
    const stream = res;
    return new Promise((resume) => stream.once("pipe", resume));
}
