/** `bun scripts/with-shared-lab.ts COMMAND...` runs a command beside the lab that `Fleet.shared` attaches to. */
import { missingTools } from "../test/e2e/binary.ts";
import { Fleet, sharedLabVariable } from "../test/e2e/fleet.ts";

// The handlers come first, so that an interrupt during the lab's start still removes the lab.
const interrupted = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => interrupted.abort());

// Without the tools, the tests report what is missing.
const fleet = missingTools().length === 0 ? await Fleet.up("share", 3) : undefined;
try {
  interrupted.signal.throwIfAborted();
  const command = Bun.spawn(process.argv.slice(2), {
    env: { ...process.env, [sharedLabVariable]: fleet?.directory },
    stdio: ["inherit", "inherit", "inherit"],
    signal: interrupted.signal,
  });
  process.exitCode = await command.exited;
} finally {
  await fleet?.down();
}
