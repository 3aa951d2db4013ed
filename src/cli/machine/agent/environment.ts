/** Environment of a long-running agent. Bun's allocator and garbage collector read these settings at startup. */
export const agentEnvironment = {
  // The minimum interval in milliseconds between scans for free memory inside partly used pages. By default, a
  // thread scans whenever an idle agent wakes up, which was a quarter of its CPU usage in a fleet of three.
  // With 30 s, free memory accumulates under churn, and the RSS is about 8 MiB higher.
  MIMALLOC_PURGE_HOLES_MIN_INTERVAL: "2000",
  // The heap may grow to 1.4 times its live size. The default is 2, and up to 3 with 16 GiB of RAM or more.
  BUN_JSC_smallHeapGrowthFactor: "1.4",
  BUN_JSC_heapGrowthMaxIncrease: "0.4",
  // With that little room, the default of a third would make every collection a full one.
  BUN_JSC_minEdenToOldGenerationRatio: "0.15",
};
