/** The timeout of a request whose response is expected. It outlasts the test, so only a hang fails the test. */
export const longTimeoutMs = 3_600_000;

export const longTimeout = { timeoutMs: longTimeoutMs } as const;
