/** containerd and Docker inside a lab machine. A power cut kills them, and keeps their state on disk. */
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { readPid } from "../../src/lab/lab-file.ts";
import { inMachine } from "../../src/lab/machine.ts";
import { TestDaemon, type DaemonName } from "../integration/test-daemon.ts";
import type { Fleet } from "./fleet.ts";

/** The agent's default paths, which are in the machine's private /run. */
const sockets = { containerd: "/run/containerd/containerd.sock", docker: "/run/docker.sock" };

/**
 * Starts a daemon unless it runs; Docker also starts containerd. Call again after `lab start`. `settings` are
 * added to Docker's daemon.json.
 */
export async function startDaemon(
  fleet: Fleet,
  machine: string,
  name: DaemonName,
  settings: object = {},
): Promise<TestDaemon> {
  if (name === "docker") await startDaemon(fleet, machine, "containerd");
  const pid = defined(readPid(join(fleet.directory, "lab"), machine), `${machine} is on`);
  const directory = join(fleet.directory, `daemons-${machine}`);
  const daemon = new TestDaemon(name, { directory, sockets, enter: inMachine(pid, []) });
  await daemon.start(settings);
  return daemon;
}
