// After a hang-up, a response of Node.js emits no further event. So this watches what the handler does with it.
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
