/**
 * Default RLIMIT_NOFILE, as in systemd and Docker. The soft limit is low because some programs iterate over
 * all possible descriptors, or size a table by the limit.
 */
export const openFiles = { soft: 1_024, hard: 524_288 } as const;
