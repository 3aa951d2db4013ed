/**
 * Prevents this node's replicas from using volumes that are being moved or have moved away.
 *
 * During the last steps of a move, the volumes are "held": the supervisor stops the replicas that mount them,
 * and starts none. After the move, a "forwarding" records which node has the data, and awards that need the
 * data are refused. See invariants M3 and M7 in docs/internals/protocols/moving.md.
 */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import type { DeploymentsApi } from "../../api/deployments.ts";
import { slotKey, volumeKey, type Forwarding } from "../../core/moving/move-records.ts";
import type { NodeId } from "../../model/ids.ts";
import type { MoveSet } from "../../model/storage/volume-move.ts";
import type { Refusal } from "../../model/scheduling/offers.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { runsOnce, type PromiseTerms } from "../../model/cohort/promise.ts";
import { localVolumeMountsOf, keepsOwnData } from "../../model/deployment/template.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { CopyFiles } from "../../ports/replicated-disks.ts";
import type { VolumeStore } from "../../ports/volume-store.ts";
import { nodeNameOf, type FleetView } from "../cohorts/views/deployment-views.ts";
import type { VolumeLocations } from "../fleet/directory/volume-locations.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { dataHolderOf, placeOfVolume, type VolumePlace } from "../promises/spec/volume-locations.ts";
import { copyIdOf } from "../replication/local-copies.ts";
import type { LedgerLane } from "./ledger-lane.ts";

export interface FencePorts {
  readonly promiseTable: PromiseTableDriver;
  readonly ledger: LedgerLane;
  readonly view: FleetView;
  readonly volumes: Pick<VolumeStore, "owners">;
  readonly disks?: Pick<CopyFiles, "list"> | undefined;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
  readonly deployments: Pick<DeploymentsApi, "inspect">;
}

export class Fence {
  readonly #ports: FencePorts;
  readonly #self: NodeId;
  /** A fingerprint of the held and forwarded volumes that were last sent to the supervisor. */
  #lastHold = "";

  constructor(ports: FencePorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
  }

  /**
   * Tells the supervisor which replicas must not run, because their volumes are held or have moved away.
   * Called after each step of the move state machine.
   */
  renew(): void {
    const { promiseTable, ledger } = this.#ports;
    const held = ledger.machine.held();
    const { forwardings } = ledger.machine;
    const text = [...held, ...[...forwardings.keys()].map((key) => `gone ${key}`)].join();
    if (text === this.#lastHold) return;
    this.#lastHold = text;
    promiseTable.hold(
      "move",
      (terms) =>
        placesOf(terms).some(({ key }) => held.has(key)) ||
        claimsOf(terms).some((key) => forwardings.has(key)),
    );
  }

  /**
   * Finds the promises whose data has moved away, and gives them back to their leaders. Such a promise was
   * admitted during the move, or belongs to a finished replica that was restarted after the move.
   */
  promiseTableChanged(): void {
    const { promiseTable, ledger } = this.#ports;
    const { forwardings } = ledger.machine;
    if (forwardings.size === 0) return;
    const held = ledger.machine.held();
    const left = unfinished(promiseTable).filter(
      (terms) =>
        claimsOf(terms).some((key) => forwardings.has(key)) &&
        !placesOf(terms).some(({ key }) => held.has(key)),
    );
    if (left.length > 0)
      promiseTable.giveBack(
        left.map(({ id }) => id),
        causeText("data-moved"),
      );
  }

  /**
   * Refuses the award of a replica that runs once, while its volumes are held by a move or have just moved. A
   * refusal uses up none of a job's tries.
   * This method is synchronous, so a move cannot hold the volumes between this check and the admission.
   */
  postponed(terms: PromiseTerms): Refusal | undefined {
    if (!runsOnce(terms)) return undefined;
    const { machine } = this.#ports.ledger;
    const held = machine.held();
    const isFenced =
      placesOf(terms).some(({ key }) => held.has(key)) ||
      claimsOf(terms).some((key) => machine.forwardings.has(key));
    return isFenced ? { node: this.#self, reason: "busy", detail: causeText("data-moving") } : undefined;
  }

  /**
   * Refuses an award that needs data that has moved away, and names the node that has the data. Returns
   * undefined for any other award. If the fleet has since abandoned the moved data, deletes the forwardings
   * and returns undefined, so that the replica starts here with empty volumes.
   */
  async forwarded(terms: PromiseTerms): Promise<Refusal | undefined> {
    const { ledger, view } = this.#ports;
    const gone = claimsOf(terms).flatMap((key) => ledger.machine.forwardings.get(key) ?? []);
    if (gone.length === 0) return undefined;
    const node = this.#self;
    try {
      for (const forwarding of gone) {
        const dataNode = await this.#newLocationOf(forwarding, terms);
        if (dataNode === undefined) continue;
        const left = await this.#leftBehind(terms);
        // Some of the replica's volumes are still here. Omit `hasMoved`, so that the leader keeps the slot
        // bound to this node until those volumes have moved too.
        if (left !== undefined)
          return {
            node,
            reason: "policy",
            detail: splitData(terms, left, nodeNameOf(view, dataNode)),
            home: dataNode,
          };
        return {
          node,
          reason: "policy",
          detail: causeText("data-moved", { node: nodeNameOf(view, dataNode) }),
          home: dataNode,
          hasMoved: true,
        };
      }
    } catch (error) {
      if (!(error instanceof ProblemError)) throw error;
      return { node, reason: "busy", detail: causeText("data-lookup-failed", { error: error.message }) };
    }
    await ledger.take({
      kind: "begun-anew",
      keys: [...claimsOf(terms), ...placesOf(terms).map(({ key }) => key)],
    });
    return undefined;
  }

  /**
   * Returns the name of a per-replica volume that is still on this node although the replica's shared volume
   * has moved.
   */
  async #leftBehind(terms: PromiseTerms): Promise<string | undefined> {
    const { ledger, volumes } = this.#ports;
    const { deployment, replica } = dataHolderOf(terms);
    if (ledger.machine.forwardings.has(slotKey(deployment, replica))) return undefined;
    const own = (await volumes.owners()).find(({ owner }) => owner.deployment === deployment);
    return placesOf(terms).find(
      ({ owner, volume }) => owner.deployment === deployment && own?.volumes.includes(volume) === true,
    )?.volume;
  }

  /**
   * Returns the node that has the moved data. Returns undefined if that data has returned, or has been
   * abandoned, so that an empty volume on this node is safe.
   */
  async #newLocationOf({ key, to, epoch }: Forwarding, terms: PromiseTerms): Promise<NodeId | undefined> {
    const { volumeLocations, deployments, disks } = this.#ports;
    const place = placesOf(terms).find((one) => one.key === key);
    if (epoch !== undefined && place !== undefined) {
      const location = await volumeLocations.of(`${place.owner.namespace}/${place.volume}`);
      if (location !== undefined && location.node !== this.#self) return location.node;
      if (location !== undefined) return location.epoch > epoch ? undefined : to;
    }
    // The data has returned as a copy of a replicated volume. The start checks whether that copy is current.
    const copies = place === undefined ? await disks?.list(copyIdOf(terms)) : undefined;
    if (copies?.some(({ id }) => id === copyIdOf(terms)) === true) return undefined;
    const found = await deployments.inspect(terms);
    const { freshness, replicas = [], homes: locations = [] } = found.ok ? found.value : {};
    // Trust only a response from the leader that sent this award. Another lineage or a lagging Raft follower
    // may not know where the data is.
    if (freshness?.source !== "steward" || !replicas.some(({ promise }) => promise === terms.id))
      throw new ProblemError({ code: "no-steward", message: "the deployment's leader did not respond" });
    return locations.some(({ replica }) => place !== undefined || replica === terms.replica) ? to : undefined;
  }
}

function splitData(terms: PromiseTerms, left: string, to: string): Cause {
  const deployment = deploymentName({ namespace: terms.namespace, name: dataHolderOf(terms).name });
  const move = commandOf({ kind: "move-data", deployment, to });
  return causeText("data-split", { volume: left, node: to, command: move });
}

export function placesOf(terms: PromiseTerms): readonly VolumePlace[] {
  const mounts = localVolumeMountsOf(terms.template).filter(
    ({ cache, shared }) => cache !== true || shared === true,
  );
  return mounts.map((mount) => placeOfVolume(terms, mount));
}

export function mounts(terms: PromiseTerms, { volumes }: MoveSet): boolean {
  return placesOf(terms).some(({ key }) => volumes.some((volume) => volumeKey(volume) === key));
}

/** Returns the promises that are running or about to run. */
export function unfinished(promiseTable: PromiseTableDriver): readonly PromiseTerms[] {
  const over: readonly string[] = ["completed", "stopping", "stopped"];
  return promiseTable.entries().flatMap(({ terms, report }) => (over.includes(report.phase) ? [] : terms));
}

/**
 * Returns the keys under which forwardings for a promise's data are stored. Per-replica volumes are keyed by
 * replica slot instead of by name, because a replica in another slot may start here with new volumes of the
 * same names.
 */
function claimsOf(terms: PromiseTerms): readonly string[] {
  const others = placesOf(terms).filter(({ owner }) => owner.deployment !== terms.deployment);
  const own = keepsOwnData(terms.template) ? [slotKey(terms.deployment, terms.replica)] : [];
  return [...own, ...others.map(({ key }) => key)];
}
