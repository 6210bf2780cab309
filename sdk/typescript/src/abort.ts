/** Waits until the work has ended in any way, or the signal aborts. */
export async function untilEndOrAbort(work: Promise<unknown>, signal: AbortSignal | undefined): Promise<void> {
  await new Promise<void>((resume) => {
    const end = (): void => {
      signal?.removeEventListener("abort", end);
      resume();
    };
    signal?.addEventListener("abort", end);
    work.then(end, end);
    if (signal?.aborted) end();
  });
}

/** Returns early if the signal aborts. */
export async function sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  await untilEndOrAbort(new Promise((resume) => (timer = setTimeout(resume, Math.ceil(ms)))), signal);
  clearTimeout(timer);
}
