/**
 * Executes the supervisor's steps for a promise: pulls images, attaches the network, starts containers, and
 * tears them down again.
 */
import { causeText, asCause } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { Image } from "../../../model/images/image.ts";
import { withMachineFiles } from "../spec/own-image.ts";
import type {
  ContainerRun,
  ProbeEffect,
  StepEffect,
  StepFailure,
} from "../../../core/supervisor/protocol.ts";
import { replicaAddress } from "../../../model/network/address.ts";
import { endpointAccessOf } from "../../../model/network/endpoint-access.ts";
import type { ReplicaNetwork } from "../../../model/network/endpoints.ts";
import { defined } from "../../../model/assert.ts";
import { probeOf, startGraceMsOf } from "../../../model/container/health-check.ts";
import { pinnedReference, type Pin } from "../../../model/images/pin.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { signalNumberOf } from "../../../model/container/signal.ts";
import type { PortSpec, ReplicaTemplate, Resources } from "../../../model/deployment/spec.ts";
import {
  isLocalVolume,
  needsImages,
  portsOf,
  volumeMountsOf,
  type VolumeMount,
} from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { reasonOf, RuntimeError, type ContainerRuntime } from "../../../ports/container-runtime.ts";
import { FabricError, type Fabric } from "../../../ports/fabric.ts";
import { ImageError, type ImageStore } from "../../../ports/image-store.ts";
import { VolumeError, type VolumeStore, type VolumeUser } from "../../../ports/volume-store.ts";
import type { VolumeCopier } from "../../../ports/volume-copier.ts";
import { imageVolumeMountsOf } from "../../../model/storage/replica-data.ts";
import { termsWithAddedMounts, unnamedDataOf } from "../spec/image-volumes.ts";
import { withApiSocket, type ApiSockets } from "./api-sockets.ts";
import { containerSpecOf } from "../spec/container-spec.ts";
import { withoutDeviceFiles } from "../spec/device-files.ts";
import { withWasmSettings } from "../spec/wasm.ts";
import { withFencingToken } from "../spec/fencing.ts";
import { resolveContainer } from "../spec/config-files.ts";
import { ensurePinned, type PinnedImage, sourcesFor } from "../spec/pinned-images.ts";
import { dataHolderOf, placeOfVolume } from "../spec/volume-locations.ts";
import type { InstanceProbes } from "./probes.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import type { VmStart } from "../../../model/runtimes/vm.ts";
import type { MountSteps } from "../mounts/mount-steps.ts";
import { asCsiDriver } from "../spec/csi-driver.ts";
import type { CsiHost } from "../../../ports/csi.ts";
import {
  expandedContainer,
  expanderOf,
  type ExpansionContext,
  withSetVariables,
} from "../spec/expanded-container.ts";
import { ExpansionError } from "../../../model/container/expansion.ts";
import type { ProbeResult } from "../../../ports/prober.ts";
import type { ScratchDirectories } from "./scratch-directories.ts";
import type { PeerImages } from "../../images/peer-images.ts";
import type { LoadResolver } from "../../images/loaded/load-resolver.ts";
import { endpointIdOf } from "../../../core/supervisor/containers/container-ids.ts";

export interface InstanceStepsPorts {
  readonly runtime: ContainerRuntime;
  readonly images: ImageStore;
  readonly loads: LoadResolver;
  readonly peerImages: PeerImages;
  readonly fabric: Fabric;
  readonly volumes: VolumeStore;
  readonly copier: Pick<VolumeCopier, "adopt">;
  readonly clock: Clock;
  readonly csi: CsiHost;
  readonly seal: FileSeal;
  readonly probes: InstanceProbes;
  readonly scratchDirectories: ScratchDirectories;
  readonly nodeAddress: () => string;
  readonly capacity: Resources;
  /** Returns a promise's current terms, whose config sets may be newer than those of a running step. */
  readonly currentTerms: (terms: PromiseTerms) => PromiseTerms;
  readonly sockets: Pick<ApiSockets, "open">;
  readonly mounts: Pick<MountSteps, "directory">;
  /**
   * Resolves with the DNS server address for replicas, or undefined if replicas should not use this node's
   * DNS server. Waits for the node's decision, because a container's DNS setting cannot change after
   * creation.
   */
  readonly namesAt: () => Promise<string | undefined>;
  readonly hasEditor: (namespace: string) => boolean;
  readonly quotaRefusal: (terms: PromiseTerms) => Promise<{ readonly detail: string } | undefined>;
}

/** The result of a completed step, for the supervisor. */
export interface StepResult {
  readonly imageDigest?: string;
  readonly pin?: Pin;
  readonly unnamedData?: readonly string[];
  readonly imageProbe?: Probe;
  readonly startGraceMs?: number;
  readonly vm?: VmStart;
  readonly networkNamespace?: string;
  readonly chosenPorts?: readonly PortSpec[];
  readonly network?: ReplicaNetwork;
}

/** A placeholder for runtimes that need no image. */
const noImage: Image = {
  reference: "none",
  digest: "none",
  layers: [],
  config: { entrypoint: [], command: [], env: [], workingDirectory: "", user: "" },
  sizeBytes: 0,
};

const startHookMsMax = 7 * 24 * 3_600_000;
/** How long a `postStart` request waits for the new process to listen. */
const listenWaitMs = 10_000;
const listenPollMs = 200;

const signalKill = 9;
const signalTerm = 15;

export class InstanceSteps {
  readonly #ports: InstanceStepsPorts;
  readonly #fleetPrefix: string;
  readonly #machineName: string;
  /** Running pulls, creates and hooks, by promise and container. */
  readonly #aborts = new Map<string, AbortController>();

  constructor(ports: InstanceStepsPorts, options: { readonly fleetPrefix: string; readonly name: string }) {
    this.#ports = ports;
    this.#fleetPrefix = options.fleetPrefix;
    this.#machineName = options.name;
  }

  /** Cancels a container's running image pull, create or hook. */
  abort(promise: string, container: string): void {
    this.#aborts.get(`${promise} ${container}`)?.abort();
  }

  close(): void {
    for (const step of this.#aborts.values()) step.abort();
  }

  /** Executes one step. Rejects with the adapter's error, which `failureOf` converts for the supervisor. */
  async perform(effect: StepEffect): Promise<StepResult> {
    const { step, terms, endpointId } = effect;
    if (step === "attach") return this.#attach(terms, endpointId);
    if (step === "detach") {
      await this.#ports.fabric.detach(endpointId);
      this.#ports.probes.forget(endpointId);
      await this.#ports.scratchDirectories.remove(endpointId);
      return {};
    }
    const run = defined(effect.container, "the container of a step");
    if (step === "ensure-image") {
      const { image, ...pinned } = await this.#pull(effect, run);
      const imageDigest = image.digest;
      const unnamedData = unnamedDataOf(terms, run.template, image);
      return {
        imageDigest,
        ...pinned,
        ...(unnamedData.length > 0 && { unnamedData }),
        ...(await this.#imageProbe({ ...run, imageDigest })),
      };
    }
    await this.#performOn(run, effect);
    const isStarting = step === "create" || step === "start";
    return isStarting && terms.template.runtime === "vm" ? this.#vmStart(run.id) : {};
  }

  async #vmStart(id: string): Promise<StepResult> {
    // The result is only displayed, so a failed list must not fail the step.
    const all = await this.#ports.runtime.list().catch(() => []);
    const { acceleration, fromSnapshot = false } = all.find((status) => status.id === id) ?? {};
    return acceleration === undefined ? {} : { vm: { acceleration, fromSnapshot } };
  }

  async #performOn(run: ContainerRun, effect: StepEffect): Promise<void> {
    const { id } = run;
    const { runtime } = this.#ports;
    const { step, terms } = effect;
    switch (step) {
      case "create":
        return this.#abortable(effect, (signal) => this.#create(effect, signal));
      case "start":
        // An earlier agent run may have created the container, so the replica's API socket may not be open
        // yet.
        if (terms.template.api !== undefined) await this.#ports.sockets.open(terms);
        return runtime.start(id);
      case "post-start":
        return this.#abortable(effect, (signal) => this.#runStartHook(run, effect, signal));
      case "pre-stop":
        return this.#abortable(effect, (signal) => this.#runStopHook(effect, signal));
      case "stop":
        return runtime.signal(id, await this.stopSignal(terms.template, run));
      case "kill":
        return runtime.signal(id, signalKill);
      case "remove":
        await this.#adoptFiles(terms, run, id);
        await runtime.remove(id);
        return this.#releaseVolumes(terms, run);
      case "ensure-image":
      case "attach":
      case "detach":
    }
  }

  /**
   * Moves the files that a container has in the runtime's own image volumes to the replica's volumes. An agent of
   * protocol version 6 creates such containers. The files stay in place while the container runs, because a copy to
   * another file system would miss its writes, and because the machine may return to that agent.
   */
  async #adoptFiles(terms: PromiseTerms, run: ContainerRun, id: string): Promise<void> {
    const { runtime, copier, volumes } = this.#ports;
    for (const mount of addedMountsOfRun(terms, run)) {
      const directory = await runtime.imageVolumeDirectory(id, mount.target);
      if (directory === undefined) continue;
      // A container that has lost its monitor may still write.
      await runtime.signal(id, signalKill);
      const { owner, volume } = placeOfVolume(terms, mount);
      const user = this.#userOf(terms);
      await copier.adopt({ owner, volume, move: `image-${Math.round(user.atMs)}` }, directory, user);
      // Announces the volume in the fleet's directory.
      await volumes.directory(owner, volume, user);
    }
  }

  #userOf(terms: PromiseTerms): VolumeUser {
    return { replica: dataHolderOf(terms).replica, promise: terms.id, atMs: this.#ports.clock.wallMs() };
  }

  async #releaseVolumes(terms: PromiseTerms, run: ContainerRun): Promise<void> {
    const { volumes, clock } = this.#ports;
    for (const { owner, volume } of [...volumeMountsOf(run.template), ...addedMountsOfRun(terms, run)]
      .filter(isLocalVolume)
      .map((mount) => placeOfVolume(terms, mount)))
      await volumes.release(owner.deployment, volume, Math.round(clock.wallMs()));
  }

  async #attach(terms: PromiseTerms, endpointId: string): Promise<StepResult> {
    this.#ports.probes.forget(endpointId);
    const ipv6 = replicaAddress(this.#fleetPrefix, terms.deployment, terms.replica);
    const owner = `${terms.namespace}/${terms.name}, replica ${terms.replica}`;
    const { networkMode } = terms.template;
    const declared = portsOf(terms.template);
    // On the host network, the process binds its port directly, so nothing is published.
    const ports =
      networkMode === "host" ? declared.map(({ published: _published, ...port }) => port) : declared;
    const mode = networkMode === undefined ? {} : { networkMode };
    const from = terms.template.oneOff?.from;
    const counted = from === undefined ? {} : { countsAs: `${terms.namespace}/${from}` };
    const spec = {
      id: endpointId,
      owner,
      ipv6,
      ports,
      ...mode,
      ...counted,
      ...endpointAccessOf(terms.template),
    };
    // `namesAt` is called only for its wait: it resolves once the node has joined the overlay, or is known
    // not to. The replica's address then comes from the node's block, if there is one.
    await this.#ports.namesAt();
    const { networkNamespace, chosenPorts, network } = await this.#ports.fabric.attach(spec);
    return { networkNamespace, chosenPorts, ...omitUndefined({ network }) };
  }

  async #create(
    { terms, endpointId, container, networkNamespace }: StepEffect,
    signal: AbortSignal,
  ): Promise<void> {
    const { fabric, runtime, volumes, seal } = this.#ports;
    // The promise may be older than the kernel that this machine has booted.
    const refusal = await this.#ports.quotaRefusal(terms);
    if (refusal !== undefined) throw new Error(refusal.detail);
    const unresolved = defined(container, "the container of a step");
    const image = await this.#imageOf(terms.template, unresolved);
    const expanded =
      unresolved.template.expand === true
        ? expandedContainer(unresolved.template, image, await this.#expansionContext(terms, endpointId))
        : unresolved.template;
    const context = terms.template.configSets && (await this.#expansionContext(terms, endpointId));
    const sets =
      context &&
      (await this.#ports.scratchDirectories.openSets(expanded, {
        ...context,
        terms: this.#ports.currentTerms(terms),
      }));
    const complete = context === undefined ? expanded : withSetVariables(expanded, context);
    const resolved = resolveContainer(complete, terms.template, seal);
    const added = addedMountsOfRun(terms, unresolved);
    const run = { ...unresolved, template: { ...resolved, mounts: [...resolved.mounts, ...added] } };
    if (run.replaces !== undefined) await this.#adoptFiles(terms, unresolved, run.replaces);
    const endpoint = (await fabric.list()).find(({ id }) => id === endpointId);
    const nameServer = await this.#ports.namesAt();
    const directories = new Map<string, string>();
    const mounted = new Map<string, string>();
    const user = this.#userOf(terms);
    for (const mount of volumeMountsOf(run.template)) {
      const owning = added.includes(mount) ? termsWithAddedMounts(terms, added) : terms;
      const directory = await this.#ports.mounts.directory(owning, mount);
      if (directory !== undefined) mounted.set(mount.target, directory);
      const place = placeOfVolume(terms, mount);
      if (directory !== undefined || directories.has(place.key)) continue;
      directories.set(place.key, (await volumes.directory(place.owner, place.volume, user)).path);
    }
    const declared = containerSpecOf(terms, image, {
      run,
      addresses: endpoint === undefined ? [] : [endpoint.ipv6, endpoint.ipv4],
      volumes: directories,
      mounted,
      scratch: await this.#ports.scratchDirectories.open(terms, run.template),
      machineName: this.#machineName,
      ...omitUndefined({ nameServer, networkNamespace, sets }),
    });
    const driver = terms.template.csi;
    const plain =
      driver === undefined
        ? withWasmSettings(declared, run.template, image)
        : await asCsiDriver(declared, this.#ports.csi, {
            driver,
            container: run.template.name,
            nodeName: this.#machineName,
          });
    const directory = terms.template.api === undefined ? undefined : await this.#ports.sockets.open(terms);
    const spec =
      directory === undefined
        ? plain
        : withApiSocket(plain, terms, { directory, declared: run.template.env });
    const hasEditor = this.#ports.hasEditor(terms.namespace);
    await runtime.create(
      withMachineFiles(
        withFencingToken(hasEditor ? withoutDeviceFiles(spec, terms.template) : spec, terms),
        image,
      ),
      signal,
    );
  }

  async #expansionContext(terms: PromiseTerms, endpointId: string): Promise<ExpansionContext> {
    const { seal, probes, nodeAddress } = this.#ports;
    const [address] = await probes.addressesOf(endpointId);
    return {
      terms,
      seal,
      address,
      nodeName: this.#machineName,
      nodeAddress: nodeAddress(),
      capacity: this.#ports.capacity,
    };
  }

  /** Writes the current config sets into the directories that the instance's containers mount. */
  async refreshSets(terms: PromiseTerms): Promise<void> {
    const context = await this.#expansionContext(terms, endpointIdOf(terms));
    await this.#ports.scratchDirectories.refreshSets(context);
  }

  /** Runs a probe, and first expands its command if the container asks for that. Never rejects. */
  async probe(effect: ProbeEffect, terms: PromiseTerms | undefined): Promise<ProbeResult> {
    const { probes } = this.#ports;
    const container = terms?.template.containers.find(({ name }) => name === effect.container);
    // The image's health check is not in the template, and is never expanded.
    const action = effect.purpose === "port" ? undefined : container?.probes[effect.purpose]?.action;
    if (terms === undefined || container?.expand !== true || action?.kind !== "exec")
      return probes.probe(effect.action, effect);
    try {
      const expand = expanderOf(container, await this.#expansionContext(terms, effect.endpointId));
      const args = action.command.map((text) => expand(text, "an argument"));
      const hidesOutput = args.some(({ isSecret }) => isSecret);
      return await probes.probe(
        { kind: "exec", command: args.map(({ text }) => text) },
        { ...effect, hidesOutput },
      );
    } catch (error) {
      return { isHealthy: false, detail: asCause(errorMessage(error)) };
    }
  }

  async #runStartHook(run: ContainerRun, { endpointId }: StepEffect, signal: AbortSignal): Promise<void> {
    const { clock, probes } = this.#ports;
    const target = { containerId: run.id, endpointId, timeoutMs: startHookMsMax, signal };
    for (const endsAt = clock.now() + listenWaitMs; ; await pause(clock, listenPollMs, signal)) {
      const { isHealthy, detail } = await probes.probe(defined(run.template.postStart, "a hook"), target);
      if (isHealthy || isCause(detail, "http-status")) return;
      if (!isCause(detail, "connection-refused") || signal.aborted || clock.now() > endsAt)
        throw new Error(detail);
    }
  }

  /** Runs the pre-stop hook. A failure is reported, but does not prevent the stop. */
  async #runStopHook({ terms, endpointId, container }: StepEffect, signal: AbortSignal): Promise<void> {
    const { id, template } = defined(container, "the container of a step");
    const action = defined(template.preStop, "a hook");
    const timeoutMs = container?.stopTimeoutMs ?? terms.template.stopTimeoutMs;
    // A command or request continues when the agent exits.
    const target = { containerId: id, endpointId, timeoutMs, ...(action.kind === "sleep" && { signal }) };
    const result = await this.#ports.probes.probe(action, target);
    if (!result.isHealthy) throw new Error(causeText("hook-failed", { result: result.detail }));
  }

  async #pull(effect: StepEffect, { template, pin }: ContainerRun): Promise<PinnedImage> {
    if (!needsImages(effect.terms.template)) return { image: noImage };
    return this.#abortable(effect, (signal) =>
      ensurePinned(sourcesFor(this.#ports, effect.terms), template, pin, signal),
    );
  }

  async #abortable<T>(
    { promise, container }: StepEffect,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const key = `${promise} ${container?.template.name}`;
    const abort = new AbortController();
    this.#aborts.set(key, abort);
    try {
      return await work(abort.signal);
    } finally {
      this.#aborts.delete(key);
    }
  }

  /**
   * Returns the image's HEALTHCHECK as a probe. This needs `inspect`, because for most images `find` returns
   * only the fields needed to create a container.
   */
  async #imageProbe(run: ContainerRun): Promise<Pick<StepResult, "imageProbe" | "startGraceMs">> {
    if (run.template.probes.asksImage !== true) return {};
    const { healthCheck } = await this.#ports.images.inspect(referenceOf(run));
    return healthCheck === undefined
      ? {}
      : { imageProbe: probeOf(healthCheck), startGraceMs: startGraceMsOf(healthCheck) };
  }

  async #imageOf(replica: ReplicaTemplate, run: ContainerRun): Promise<Image> {
    const { image } = run.template;
    const found = await imageOf(replica, () => this.#ports.images.find(referenceOf(run)));
    if (found === undefined) {
      throw new ImageError(`image ${image} is not on this node any more`, {
        code: "not-found",
        reference: image,
      });
    }
    return found;
  }

  async stopSignal(
    replica: ReplicaTemplate,
    run: Pick<ContainerRun, "template" | "imageDigest">,
  ): Promise<number> {
    const image = await imageOf(replica, () => this.#ports.images.find(referenceOf(run)));
    const name = run.template.stopSignal ?? image?.config.stopSignal ?? "SIGTERM";
    return signalNumberOf(name) ?? (Number(name) || signalTerm);
  }
}

function addedMountsOfRun(
  terms: PromiseTerms,
  { template, unnamedData = [] }: ContainerRun,
): readonly VolumeMount[] {
  return imageVolumeMountsOf(terms.template, template, unnamedData);
}

/** Error codes for which an immediate retry will not help. */
const permanentCodes: ReadonlySet<string> = new Set([
  "bad-command",
  "bad-spec",
  "bad-volume",
  "elsewhere",
  "not-here",
  "bad-reference",
  "bad-archive",
  "bad-manifest",
  "digest-mismatch",
  "no-platform",
  "plain-http",
  "unauthorized",
]);

/** Error codes that the spec causes, and that would therefore occur on every node. */
const specCodes: ReadonlySet<string> = new Set([
  "bad-command",
  "bad-volume",
  "bad-reference",
  "bad-archive",
  "bad-manifest",
  "digest-mismatch",
  "not-found",
  "unauthorized",
]);

/** Converts the error of a failed step into the supervisor's `StepFailure`. */
export function failureOf(error: unknown): StepFailure {
  const isOfPort =
    error instanceof RuntimeError ||
    error instanceof FabricError ||
    error instanceof ImageError ||
    error instanceof VolumeError;
  if (isOfPort) {
    const { code } = error.info;
    const owner = specCodes.has(code) ? "spec" : "machine";
    return { code, message: messageOf(error), permanent: permanentCodes.has(code), owner };
  }
  const message = errorMessage(error);
  if (error instanceof ExpansionError)
    return { code: "bad-command", message, permanent: true, owner: "spec" };
  return { code: "failed", message, permanent: false, owner: "machine" };
}

/**
 * Returns the error message without the container or endpoint ID. The ID differs between nodes, so messages
 * that contain it could not be merged into one reason.
 */
function messageOf(error: RuntimeError | FabricError | ImageError | VolumeError): string {
  if (error instanceof RuntimeError) return reasonOf(error);
  return error instanceof FabricError && error.info.code === "failed" ? error.info.detail : error.message;
}

/**
 * Returns the image reference by digest if the digest is known, because the tag may have moved to another
 * image.
 */
function referenceOf({
  template: { image },
  imageDigest: digest,
}: Pick<ContainerRun, "template" | "imageDigest">): string {
  return digest === undefined ? image : pinnedReference({ image, digest });
}

/** Calls `find` only if the replica's runtime uses images. */
async function imageOf(
  template: ReplicaTemplate,
  find: () => Promise<Image | undefined>,
): Promise<Image | undefined> {
  return needsImages(template) ? find() : noImage;
}
