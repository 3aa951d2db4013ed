/**
 * `bun scripts/with-shared-lab.ts COMMAND...` starts the lab that `Fleet.shared` attaches to, runs the
 * command, and removes the lab.
 */
import { missingTools } from "../test/e2e/binary.ts";
import { Fleet, sharedLabVariable } from "../test/e2e/fleet.ts";

// The signal handlers are installed first, so that an interrupt during the lab's startup still removes the
// lab.
const interrupted = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => interrupted.abort());

// If tools are missing, no lab is started, and the tests report the missing tools themselves.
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
