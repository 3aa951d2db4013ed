/**
 * What an agent that is started to stay finds in its environment, the only place where its allocator looks, once.
 *
 * Milliseconds between two searches for freed pages inside pages in use: as it comes, a thread searches each time
 * that an idle agent wakes. In a fleet of three that took 0.08 of the 0.32 % of a core which an agent used at rest.
 */
export const agentEnvironment = { MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "30000" };
