/**
 * Records the functions that an agent runs in an ordinary fleet, for the profile-guided layout of `build.ts`.
 * Run as root: `bun scripts/record-order.ts`. The profile has real paths, so node_modules must not be a link.
 */
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { binaryPath, mustRun } from "../test/e2e/binary.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { waitFor } from "../test/wait-for.ts";

/** Long enough for the agent's periodic tasks to run. */
const idleMs = 65_000;

await mustRun([process.execPath, join(import.meta.dir, "build.ts"), "--record-order"]);
const directory = await mkdtemp(join(tmpdir(), "muster-order-"));
// Every process writes a file when it exits.
process.env["BUN_AOT_ORDER_OUT"] = join(directory, "%p");
let fleet: Fleet | undefined;
try {
  fleet = await Fleet.up("order", 3);
  for (const machine of fleet.machines)
    await fleet.text(machine, "run", fleet.image, `--name=from-${machine}`, "--replicas=3", "--wait");
  await fleet.text("n1", "ps");
  await fleet.text("n1", "delete", "from-n1", "--wait");
  await Bun.sleep(idleMs);
  await fleet.text("n1", "down");
  await waitFor("the agent has exited", async () => (await fleet?.status())?.[0]?.agent === "stopped");
  const files = (await readdir(directory)).map((name) => Bun.file(join(directory, name)));
  const orders = await Promise.all(files.map((file) => file.text()));
  const order = orders.find((text) => text.includes("src/node/agent.ts"));
  if (order === undefined) throw new Error("the agent did not write an order file");
  await Bun.write(join(import.meta.dir, "agent.order.gz"), Bun.gzipSync(order, { level: 9 }));
} finally {
  await fleet?.down();
  await rm(directory, { recursive: true });
  // Tests must not pick up the instrumented binary.
  await rm(binaryPath);
}
