/**
 * The drain step that waits for other machines to replace the drained machine as a voter of key-value stores.
 * Replacement is quick if a spare machine is available.
 */
import type { MusterClient } from "../../../client/muster-client.ts";
import { storesNeeding, formatStores } from "../../../client/queries/store-quorum.ts";
import type { CliContext } from "../../terminal/console.ts";

const handoverMs = 5_000;
const pollIntervalMs = 200;

/** Waits until no store needs the machine for its quorum. On timeout, prints the stores that still do. */
export async function awaitStores(
  client: MusterClient,
  { console }: CliContext,
  machine: string,
): Promise<void> {
  const end = performance.now() + handoverMs;
  let stores = await storesNeeding(client, machine);
  while (stores.length > 0 && performance.now() < end && !console.interrupted.aborted) {
    await Bun.sleep(pollIntervalMs);
    stores = await storesNeeding(client, machine);
  }
  if (stores.length > 0)
    await console.writeError(
      `note: while ${machine} is off there is no quorum for ${formatStores(stores)}: no other machine has replaced it as a voter\n`,
    );
}
