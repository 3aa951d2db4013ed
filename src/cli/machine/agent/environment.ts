/**
 * Environment of a long-running agent. mimalloc, Bun's allocator, reads its settings only from the
 * environment, once at startup.
 *
 * The value is the minimum interval in milliseconds between scans for free memory inside partly used pages.
 * By default, a thread scans whenever an idle agent wakes up. In a fleet of three, those scans were a quarter
 * of an idle agent's CPU usage (0.08 % of 0.32 % of a core).
 */
export const agentEnvironment = { MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "30000" };
