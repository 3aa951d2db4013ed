/** Returns the result of `operation`, but rejects as soon as the signal aborts, because a hung disk may hold it. */
export function unlessAborted<T>(signal: AbortSignal, operation: Promise<T>): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const abort = (): void => reject(signal.reason);
  if (signal.aborted) abort();
  signal.addEventListener("abort", abort);
  operation.then(resolve, reject);
  return promise.finally(() => signal.removeEventListener("abort", abort));
}
