/** The timeout of a request whose response is expected. It outlasts the test, so only a hang fails the test. */
export const patienceMs = 3_600_000;

export const patient = { timeoutMs: patienceMs } as const;
