/**
 * The settings of all tests. bunfig.toml has Bun load this file before each isolated test file. Without `--isolate`,
 * Bun loads it once, and the timeout applies only to the first file.
 */
import { setDefaultTimeout } from "bun:test";
import { join } from "node:path";
import * as fc from "fast-check";
import { confineTimersToFile } from "./file-timers.ts";
import { rounds, runSeed } from "./rounds.ts";

const isSimulation = Bun.main.startsWith(join(import.meta.dir, "../sim/"));

// The simulations run without `--isolate`, because they need the code that the JIT compiler made for earlier files.
if (isSimulation) confineTimersToFile();

// The timeout only detects hangs, so no test sets its own.
// A simulation runs at low priority, and may get little CPU for many minutes.
setDefaultTimeout(rounds(isSimulation ? 2_400_000 : 600_000, 2_400_000));

// All property tests use the run's seed.
fc.configureGlobal({ seed: runSeed });

// The suites wait for hundreds of new versions. A crash at the start still shows within this time.
process.env["TEST_MUSTER_TRIAL_MS"] ??= "500";

// Tests assert file modes, which must not depend on the developer's umask.
process.umask(0o022);

// Requests to the tests' own servers must bypass the developer's proxy. Downloads of packages still need it.
if (Object.keys(process.env).some((name) => /^(https?|all)_proxy$/i.test(name))) {
  const hosts = process.env["no_proxy"] || process.env["NO_PROXY"];
  if (hosts !== "*")
    process.env["no_proxy"] = process.env["NO_PROXY"] = `localhost,127.0.0.1,::1,${hosts ?? ""}`;
}
