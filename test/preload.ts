/** The settings of all tests. bunfig.toml has Bun load this file before each test file. */
import { setDefaultTimeout } from "bun:test";
import fc from "fast-check";
import { rounds, runSeed } from "./rounds.ts";

// The timeout only detects hangs, so no test sets its own.
setDefaultTimeout(rounds(600_000, 2_400_000));

// All property tests use the run's seed.
fc.configureGlobal({ seed: runSeed });
