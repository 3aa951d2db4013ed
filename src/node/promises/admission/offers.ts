/** Responds to requests for offers. Offers are computed from the promise table, and reserve nothing. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { PreparationResponse } from "../../../core/cohort/messages.ts";
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";
import { isFixed, type PromiseTableSummary, type TakenPort } from "../../../core/placement/promise-table.ts";
import { quote } from "../../../core/placement/quote.ts";
import type { DeploymentId, DeploymentName, NodeId, PromiseId } from "../../../model/ids.ts";
import { ownImage } from "../../../model/images/own-image.ts";
import type { Pin } from "../../../model/images/pin.ts";
import { mayUseImage } from "../../../model/images/pull-access.ts";
import type {
  OfferResponse,
  PlacementRequest,
  Refusal,
  SharedVolume,
  UserNeeds,
} from "../../../model/scheduling/offers.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { portsConflict, placeOf, formatHostPort } from "../../../model/network/host-port.ts";
import type { PortSpec, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import {
  boundPathsOf,
  needsOf,
  allVolumeMountsOf,
  isHolderTemplate,
} from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Fabric } from "../../../ports/fabric.ts";
import type { ImageStore } from "../../../ports/image-store.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import type { VolumeLocations } from "../../fleet/directory/volume-locations.ts";
import { Preparations, type PreparationsPorts } from "./image-prepull.ts";
import { withStorage } from "./storage-offer.ts";
import type { StorageNeed } from "../../../model/storage/replication.ts";
import type { ReplicatedDisks } from "../../../ports/replicated-disks.ts";
import type { StandbyImages } from "./standby-images.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import {
  formatMissingOwner,
  guestVolumesOf,
  isHeld,
  type GuestVolume,
} from "../../../model/storage/guest-volume.ts";
import { ownsVolume } from "../../../model/storage/guest.ts";
import { csiNeedsOf } from "../../../model/storage/csi.ts";
import {
  floatingIpRefusal,
  type FloatingIp,
  type InterfaceAddress,
} from "../../../model/network/floating-ip.ts";
import type { Store } from "../../../ports/store.ts";
import type { Place } from "../../../model/scheduling/place.ts";
import type { PromiseTableDriverPorts } from "../promise-table-ports.ts";
import { ExportGate } from "./export-gate.ts";
import type { FailedDeployments } from "./failed-deployments.ts";
import { isCause } from "../../../model/causes/parse.ts";
import { runtimeKindOf } from "../../../model/runtimes/runtime-table.ts";
import { missingDevice } from "./missing-device.ts";
import type { Quotas } from "../../fleet/quotas.ts";

export interface OffersPorts extends PreparationsPorts {
  readonly promiseTable: {
    readonly awards: { portsOfOthers(deployment: string, ports: readonly PortSpec[]): readonly TakenPort[] };
    readonly failed: Pick<FailedDeployments, "retryForData">;
    summary(takenPorts?: readonly TakenPort[]): PromiseTableSummary;
    entries(): readonly PromiseEntryView[];
    get(promise: PromiseId): { readonly terms: PromiseTerms } | undefined;
  };
  readonly peers: { readonly self: NodeId };
  readonly quotas: Pick<Quotas, "refusal">;
  readonly images: ImageStore;
  readonly store: Pick<Store, "availableBytes">;
  readonly nodeImages: { readonly standby: StandbyImages };
  readonly disks?: ReplicatedDisks;
  readonly csiVolumes: {
    restrict(request: PlacementRequest, response: OfferResponse): Promise<OfferResponse>;
  };
  readonly fabric: Pick<Fabric, "portHolder">;
  readonly machineNetwork: { readonly interfaces: () => readonly InterfaceAddress[] };
  readonly floatingIps: { fault(ip: FloatingIp): Promise<Cause | undefined> };
  readonly membership: { readonly own: { readonly isOutboundOnly: boolean } };
  readonly runtimes: PromiseTableDriverPorts["runtimes"];
  readonly vmMountProblem?: () => Cause | undefined;
  readonly volumeLocations: Pick<VolumeLocations, "elsewhere">;
  readonly volumes: Pick<VolumeStore, "firstMissingPath">;
}

export class Offers {
  readonly #ports: OffersPorts;
  readonly #preparations: Preparations;
  readonly #exports: ExportGate;

  constructor(ports: OffersPorts) {
    this.#ports = ports;
    this.#exports = new ExportGate(ports.clock);
    this.#preparations = new Preparations(ports, ports.promiseTable.summary().node);
  }

  async quote(request: PlacementRequest): Promise<OfferResponse> {
    const { images, floatingIps, promiseTable, clock } = this.#ports;
    if (request.hasData === true || request.guestVolumes !== undefined)
      promiseTable.failed.retryForData(request.deployment, clock.now());
    const unfit = await this.#unfit(request);
    if (awaitsExport(unfit)) this.#exports.prepared(request.deployment);
    if (unfit !== undefined) return { kind: "refusal", refusal: unfit };
    const fault = request.floatingIp && (await floatingIps.fault(request.floatingIp));
    const summary = { ...(await this.#summary(request)), ...(fault !== undefined && { isUnreliable: true }) };
    if (fault !== undefined && request.mustServe === true)
      return { kind: "refusal", refusal: { node: summary.node, reason: "place", detail: fault } };
    // Skip the built-in image (`ownImage`), which counts as present on every node. Looking it up for the
    // first time builds it, which on a slow disk would exceed the RPC timeout.
    const pulled = (request.failoverImages ?? request.images).filter((image) => image !== ownImage);
    const found = await Promise.all(pulled.map((image) => images.find(image)));
    const response = quote(
      // A guest or a user of a snapshot has no other node, so a cordon does not apply.
      request.guestVolumes !== undefined || request.access?.includes("snapshots") === true
        ? { ...summary, isClosed: false }
        : summary,
      request,
      found.every((image) => image !== undefined && mayUseImage(image, request.name?.split("/")[0])),
    );
    return withStorage(this.#ports.disks, request, await this.#ports.csiVolumes.restrict(request, response));
  }

  /** Returns why this node could not take over a replica, even with enough free capacity. */
  async objection({ guestVolumes: _mountedLater, ...needs }: PlacementRequest): Promise<Cause | undefined> {
    const unfit = await this.#unfit(needs);
    if (unfit !== undefined) return unfit.detail;
    // The deployments that the replica must run beside may move here in the same failover.
    const place = needs.place && {
      ...needs.place,
      on: (needs.place.on ?? []).filter((one) => !one.startsWith("runs=")),
    };
    const request = { ...needs, ...omitUndefined({ place }), resources: { cpuMillis: 0, memoryBytes: 0 } };
    const summary = await this.#summary(request);
    const lines = summary.lines.filter(({ deployment }) => deployment !== request.deployment);
    const offer = quote({ ...summary, lines, isClosed: false }, request, true);
    const response = await this.#ports.csiVolumes.restrict(request, offer);
    return response.kind === "refusal" ? response.refusal.detail : undefined;
  }

  /**
   * Checks that this node can run a replica in place of the promise `replaces`, and starts pulling the new
   * replica's images.
   */
  async prepare({
    replaces,
    deployment,
    template,
    pins,
    volumes = [],
    name,
    storage,
    place,
    userNeeds,
  }: {
    readonly replaces: PromiseId;
    readonly deployment: DeploymentId;
    readonly template: ReplicaTemplate;
    readonly pins?: readonly Pin[];
    readonly volumes?: readonly SharedVolume[];
    readonly name?: DeploymentName;
    readonly place?: Place;
    readonly storage?: StorageNeed;
    readonly userNeeds?: UserNeeds;
  }): Promise<PreparationResponse> {
    const held = guestVolumesOf(name?.split("/")[0] ?? "", allVolumeMountsOf(template).filter(isHeld));
    const needs = { ...needsOf(template), ...userNeeds };
    const unfit =
      this.#unsafeMount(template) ??
      (await this.#unfit({
        ...needs,
        ...omitUndefined({ name, floatingIp: template.floatingIp, place }),
        deployment,
        volumes,
        paths: userNeeds?.paths ?? boundPathsOf(template),
      }));
    if (unfit !== undefined && !awaitsExport(unfit)) return { kind: "refusal", refusal: unfit };
    if (storage !== undefined) this.#ports.nodeImages.standby.keep(deployment, template, pins);
    // Do not count the old replica's sockets as port conflicts. On the host network, the old replica may
    // already listen on a port that only the new template declares.
    const old = this.#ports.promiseTable.get(replaces)?.terms;
    const isExport = old !== undefined && isHolderTemplate(template) && template.copies === undefined;
    // A refusal would make the leader export the other copy.
    if (isExport && !this.#exports.isOpen(old, this.#ports.promiseTable.entries()))
      return { kind: "pulling" };
    const hasData = old !== undefined || storage !== undefined;
    const summary = await this.#summary(
      { deployment, ...needs, ...(hasData && { hasData }) },
      old && endpointIdOf(old),
    );
    const lines = summary.lines.filter(({ promise }) => promise !== replaces);
    // Ignore a cordon if the replaced promise is on this node, because the replica is then replaced in place.
    // A cordoned secondary still takes over in a failover.
    const isClosed =
      summary.isClosed === true &&
      (storage ?? held[0]) === undefined &&
      lines.length === summary.lines.length;
    const request = { deployment, count: 1, ...needs, ...omitUndefined({ name, place, storage }) };
    const result = await withStorage(
      this.#ports.disks,
      request,
      quote({ ...summary, lines, isClosed }, request, true),
    );
    const csi = csiNeedsOf({ name: name?.split("/")[1] ?? "", template });
    const checked = await this.#ports.csiVolumes.restrict(
      { ...request, csi, ...(old && { replicas: [old.replica] }) },
      result,
    );
    const response =
      checked.kind === "refusal"
        ? checked
        : await this.#preparations.images(name?.split("/")[0] ?? "", template, pins);
    if (response.kind !== "ready") return response;
    // The volumes come last, because a conversion starts once the new version lacks nothing else.
    if (awaitsExport(unfit)) this.#exports.prepared(deployment);
    const refusal = this.#missingOwner(held, "mounted") ?? unfit;
    return refusal === undefined ? response : { kind: "refusal", refusal };
  }

  /** Returns a refusal for a reason that the promise table does not show. */
  async #unfit(needs: Omit<PlacementRequest, "count">): Promise<Refusal | undefined> {
    const { runtimes, peers, quotas } = this.#ports;
    return (
      this.#missingSubnet(needs) ??
      missingDevice(runtimes, peers.self, needs.cdiDevices ?? []) ??
      (await quotas.refusal(needs)) ??
      (await this.#missingMount(needs))
    );
  }

  /** Returns a refusal if this node cannot take the replica's floating IP. */
  #missingSubnet({ floatingIp, place }: Pick<PlacementRequest, "floatingIp" | "place">): Refusal | undefined {
    if (floatingIp === undefined) return undefined;
    const { promiseTable, machineNetwork, membership } = this.#ports;
    // Different sites often use the same private subnet, so only the user knows which site is meant.
    const isAmbiguous = membership.own.isOutboundOnly && (place?.on ?? []).length === 0;
    const detail =
      floatingIpRefusal(floatingIp, machineNetwork.interfaces()) ??
      (isAmbiguous ? causeText("site-ambiguous") : undefined);
    return detail === undefined ? undefined : { node: promiseTable.summary().node, reason: "place", detail };
  }

  /** The runtime refuses such a VM too, but an update would have stopped the running one by then. */
  #unsafeMount(template: ReplicaTemplate): Refusal | undefined {
    const isWriting = [...template.initContainers, ...template.containers].some(({ mounts }) =>
      mounts.some((mount) => "readOnly" in mount && !mount.readOnly),
    );
    const detail = runtimeKindOf(template) === "vm" && isWriting ? this.#ports.vmMountProblem?.() : undefined;
    return detail && { node: this.#ports.promiseTable.summary().node, reason: "path", detail };
  }

  /** Returns a refusal if this node lacks a host path or another owner's volume that the replica mounts. */
  async #missingMount({
    deployment,
    volumes = [],
    guestVolumes = [],
    paths = [],
  }: Pick<PlacementRequest, "deployment" | "volumes" | "guestVolumes" | "paths">): Promise<
    Refusal | undefined
  > {
    const { promiseTable, volumeLocations, volumes: store } = this.#ports;
    const missing = this.#missingOwner(guestVolumes, "promised");
    if (missing !== undefined) return missing;
    const path = paths.length === 0 ? undefined : await store.firstMissingPath(paths);
    if (path === undefined) return volumeLocations.elsewhere(volumes, deployment);
    return { node: promiseTable.summary().node, reason: "path", detail: causeText("path-missing", { path }) };
  }

  #missingOwner(volumes: readonly GuestVolume[], stage: "promised" | "mounted"): Refusal | undefined {
    const { promiseTable } = this.#ports;
    const isThere = ({ desired, report }: PromiseEntryView): boolean =>
      desired === "running" && (stage === "promised" || report.phase === "running");
    const missing = volumes.find(
      (volume) => !promiseTable.entries().some((entry) => isThere(entry) && ownsVolume(entry.terms, volume)),
    );
    return (
      missing && { node: promiseTable.summary().node, reason: "path", detail: formatMissingOwner(missing) }
    );
  }

  async #summary(
    {
      deployment,
      ports,
      runtime,
      hasData,
    }: Pick<PlacementRequest, "deployment" | "ports" | "runtime" | "hasData">,
    except?: string,
  ): Promise<PromiseTableSummary> {
    const { promiseTable, fabric, runtimes, store } = this.#ports;
    // The user may have installed the runtime since the last poll.
    if (runtime !== undefined) runtimes.refresh();
    const programs = await takenPorts(fabric, promiseTable.summary(), ports, except);
    const summary = promiseTable.summary([
      ...programs,
      ...promiseTable.awards.portsOfOthers(deployment, ports),
    ]);
    // A replica that has filled its reservation must not be refused because of its own data.
    return hasData === true ? summary : { ...summary, availableDiskBytes: store.availableBytes() };
  }
}

function awaitsExport(refusal: Refusal | undefined): boolean {
  return isCause(refusal?.detail, "volume-replicated");
}

/** Returns the requested ports that are in use by something outside the promise table. */
export async function takenPorts(
  fabric: Pick<Fabric, "portHolder">,
  { lines }: PromiseTableSummary,
  ports: readonly PortSpec[],
  except?: string,
): Promise<readonly TakenPort[]> {
  const own = lines.flatMap((line) => line.ports.map(placeOf));
  const taken = new Map<string, TakenPort>();
  for (const port of ports) {
    const place = placeOf(port);
    const key = formatHostPort(place);
    if (!isFixed(port.published) || own.some((one) => portsConflict(one, place)) || taken.has(key)) continue;
    const holder = await fabric.portHolder(place, except);
    if (holder !== undefined) taken.set(key, { ...place, holder });
  }
  return [...taken.values()];
}
