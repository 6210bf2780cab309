/** Waits until the work has ended in any way, or the signal aborts. */
export async function untilEndOrAbort(work, signal) {
    await new Promise((resume) => {
        const end = () => {
            signal?.removeEventListener("abort", end);
            resume();
        };
        signal?.addEventListener("abort", end);
        work.then(end, end);
        if (signal?.aborted)
            end();
    });
}
/** Returns early if the signal aborts. */
export async function sleep(ms, signal) {
    let timer;
    await untilEndOrAbort(new Promise((resume) => (timer = setTimeout(resume, Math.ceil(ms)))), signal);
    clearTimeout(timer);
}
