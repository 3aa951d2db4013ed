/** `bun scripts/with-shared-lab.ts COMMAND...` runs a command beside the lab that `Fleet.shared` attaches to. */
import { missingTools } from "../test/e2e/binary.ts";
import { Fleet, sharedLabVariable } from "../test/e2e/fleet.ts";

// Without the tools, the tests report what is missing.
const fleet = missingTools().length === 0 ? await Fleet.up("share", 3) : undefined;
try {
  const command = Bun.spawn(process.argv.slice(2), {
    env: { ...process.env, [sharedLabVariable]: fleet?.directory },
    stdio: ["inherit", "inherit", "inherit"],
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => command.kill(signal));
  process.exitCode = await command.exited;
} finally {
  await fleet?.down();
}
