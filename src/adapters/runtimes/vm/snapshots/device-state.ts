/** The saving and loading of a VM's CPU and device state, as a migration that leaves out the memory. */
import { once } from "node:events";
import { chmodSync, createWriteStream, rmSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { pipeline } from "node:stream/promises";
import { type Qmp, settledStatus } from "../../../../linux/qmp.ts";

const withoutMemory = { capabilities: [{ capability: "x-ignore-shared", state: true }] };
const migrating = ["setup", "active", "device", "cancelling"];
const timeoutMs = 60_000;

/** Pauses the VM, and writes its state to `path`. The size of that file system bounds the state. */
export async function saveState(qmp: Qmp, path: string): Promise<void> {
  const address = `${qmp.directory}/state`;
  rmSync(address, { force: true });
  const { promise: connection, resolve, reject } = Promise.withResolvers<Socket>();
  const server = createServer({ pauseOnConnect: true }, resolve);
  server.maxConnections = 1;
  const signal = AbortSignal.timeout(timeoutMs);
  signal.addEventListener("abort", () => reject(new Error("QEMU did not send the VM's state")));
  const migrate = async (): Promise<void> => {
    await once(server.listen(address), "listening");
    chmodSync(address, 0o666);
    await qmp.execute("migrate-set-capabilities", withoutMemory);
    await qmp.execute("stop");
    await qmp.execute("migrate", { uri: "unix:state" });
    const status = await settledStatus(qmp, "query-migrate", migrating);
    if (status !== "completed") throw new Error(`QEMU's migration has the status ${status}`);
  };
  try {
    await Promise.all([
      migrate(),
      connection.then((socket) => pipeline(socket, createWriteStream(path), { signal })),
    ]);
  } finally {
    server.close();
  }
}

/** Lets the VM run again, however far `saveState` got. */
export async function resumeAfterSave(qmp: Qmp): Promise<void> {
  await qmp.execute("migrate_cancel");
  await settledStatus(qmp, "query-migrate", migrating);
  await settledStatus(qmp, "query-status", ["finish-migrate"]);
  await qmp.execute("cont");
}

/** Loads the sandbox file `state`, which the launch script has opened as descriptor 5. The VM stays paused. */
export async function loadState(qmp: Qmp): Promise<void> {
  await qmp.execute("migrate-set-capabilities", withoutMemory);
  await qmp.execute("migrate-incoming", { uri: "fd:5" });
  const status = await settledStatus(qmp, "query-status", ["inmigrate"]);
  if (status !== "paused") throw new Error(`the restored VM has the status ${status}`);
}
