/** The evidence of a soak test, in a directory that outlives the lab. */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { binaryPath, run } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import { labOf } from "../replicated-lab.ts";
import type { Client } from "./client.ts";

/** Saves the agents' logs, the failed requests, and the deployments' states and events. Returns the directory. */
export async function saveLogs(
  fleet: Fleet,
  deployments: readonly string[],
  clients: readonly Client[],
): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "muster-soak-logs-"));
  const saveOutput = async (file: string, machine: string, ...words: readonly string[]): Promise<void> => {
    const { out, errors } = await run(["timeout", "20", binaryPath, ...words], fleet.environment(machine));
    await Bun.write(join(directory, file), out + errors);
  };
  for (const machine of fleet.machines) {
    const log = Bun.file(labOf(fleet).logOf(machine));
    if (await log.exists()) await Bun.write(join(directory, `${machine}.log`), log);
    await saveOutput(`${machine}.ps.json`, machine, "ps", "-A", "--json");
  }
  const witness = fleet.machines.find((machine) => labOf(fleet).isOn(machine)) ?? "n1";
  for (const name of deployments)
    await saveOutput(`${name.replace("/", "-")}.events`, witness, "events", name);
  for (const { service, failures } of clients)
    await Bun.write(join(directory, `${service}.failures`), failures.join("\n"));
  return directory;
}
