/** The settings of all tests. bunfig.toml has Bun load this file before each test file. */
import { setDefaultTimeout } from "bun:test";
import fc from "fast-check";
import { rounds, runSeed } from "./rounds.ts";

// The timeout only detects a hang, so no test has one of its own.
setDefaultTimeout(rounds(600_000, 2_400_000));

// No property has a seed of its own.
fc.configureGlobal({ seed: runSeed });
