/** The part of a recovery after quorum loss that decides, and tells the user, where replicated volumes continue. */
import type { SurvivingState } from "../../core/bootstrap/recovery/protocol.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { hasCopies } from "../../core/cohort/storage/records.ts";
import { recoverCopies, type SlotRecovery } from "../../core/cohort/storage/recover-copies.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { advise, commandOf } from "../../model/problems/advice-text.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import { surveyCopies } from "../cohorts/copy-survey.ts";
import { nodeNameOf } from "../cohorts/views/deployment-views.ts";
import type { Peers } from "../peers/peers.ts";
import { formatLastContact, type NamingPorts } from "./recovery-messages.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { formatCopyTime } from "../../format/copies-status.ts";

export async function recoverVolumes(
  ports: NamingPorts & {
    readonly peers: Peers;
    readonly clock: Clock;
    readonly discovery: Discovery;
    readonly dataPlaces: Pick<DataLocations, "of">;
  },
  known: CohortState,
  { remains, newest }: SurvivingState,
  isAutomatic: boolean,
): Promise<Outcome<{ readonly state: CohortState; readonly notes: readonly string[] }, Problem>> {
  if (!hasCopies(known)) return ok({ state: known, notes: [] });
  // In a large fleet, only some of the live nodes were asked for their logs.
  const listed = new Set([
    ...remains.map(({ node }) => node),
    ...known.copies.values().flatMap(({ current }) => current),
  ]);
  const survivors = ports.discovery.isPartial
    ? remains.map(({ node }) => node)
    : ports
        .fleet()
        .alive.map(({ id }) => id)
        .filter((id) => listed.has(id));
  const found = await surveyCopies(ports, known.deployment, survivors);
  if (!found.ok) return found;
  // A recovery must work without most of the directory.
  const places = await ports.dataPlaces.of(known.deployment).catch(() => []);
  const { state, slots } = recoverCopies(
    known,
    { found: found.value, places, survivors, hasLog: newest !== undefined },
    { atMs: Math.round(ports.clock.wallMs()), actor: ports.peers.self },
  );
  if (isAutomatic && slots.some(({ kind }) => kind === "forced"))
    return refused({
      code: "conflict",
      message: "an unreachable machine may have the latest copy of a replicated volume",
      ...advise`start that machine, or continue from the surviving copy: ${{ kind: "recover-exclusive", deployment: deploymentName(known.spec) }}`,
    });
  return ok({ state, notes: slots.map((slot) => formatSlot(ports, known, slot)) });
}

function formatSlot(ports: NamingPorts, { spec, copies }: CohortState, slot: SlotRecovery): string {
  const { replica, copy } = slot;
  const here = copy && nodeNameOf(ports.view, copy.node);
  if (slot.kind === "complete") return `replica ${replica} continues on ${here}, which has the latest copy`;
  const lost = nodeNameOf(ports.view, slot.lost);
  if (slot.kind === "forced") {
    const since = copies.has(replica) ? "" : ` (last confirmed at ${formatCopyTime(slot.copy.writtenMs)})`;
    return `replica ${replica} continues from the copy on ${here}${since}; ${formatLastContact(ports, slot.lost)}, and any writes that it accepted without ${here} are lost`;
  }
  const forget = commandOf({ kind: "forget-data", deployment: deploymentName(spec), nodeName: lost });
  const waits = `replica ${replica} waits for ${lost}, which has the latest data`;
  if (copy === undefined)
    return `${waits}; no running machine has a usable copy. To abandon the data: ${forget}`;
  const sinceMs =
    copies.get(replica)?.outdated.find(({ node }) => node === copy.node)?.sinceMs ?? copy.writtenMs;
  return `${waits}; the copy on ${here} lacks the writes since ${formatCopyTime(sinceMs)}. To continue from that copy: ${forget}`;
}
