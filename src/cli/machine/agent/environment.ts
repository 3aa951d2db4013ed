/**
 * Environment of a long-running agent. The allocator reads its settings only from the environment, once at
 * startup.
 *
 * The value is the interval in milliseconds between scans for freed pages inside pages in use. By default, a
 * thread scans whenever an idle agent wakes up. In a fleet of three, that cost 0.08 of the 0.32 % of a core
 * that an idle agent used.
 */
export const agentEnvironment = { MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "30000" };
