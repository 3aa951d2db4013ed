/** Polls the status of the backup add-ons that are stopped, and therefore cannot report their overdue backups. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readBackupStatus } from "../../client/queries/backup-status.ts";
import type { FleetState } from "./fleet-state.ts";
import { sleep } from "../../client/sleep.ts";

const pollMs = 15_000;

export async function pollStoppedBackups(
  client: MusterClient,
  state: FleetState,
  signal: AbortSignal,
): Promise<void> {
  for (; !signal.aborted; await sleep(pollMs, signal)) await readStoppedBackups(client, state);
}

/** Updates `state.stoppedBackups`. A store that does not respond keeps its earlier status. */
export async function readStoppedBackups(
  client: Pick<MusterClient, "stores">,
  state: FleetState,
): Promise<void> {
  for (const name of state.stoppedBackups.keys())
    if (!state.isStoppedBackup(name)) state.stoppedBackups.delete(name);
  for (const [name, view] of state.deployments) {
    if (!state.isStoppedBackup(name)) continue;
    const status = await readBackupStatus(client, { namespace: view.namespace, name: view.name }).catch(
      () => undefined,
    );
    state.stoppedBackups.set(name, status ?? state.stoppedBackups.get(name));
  }
}
