/**
 * Fetches the standby copies that leaders ask this node to keep, one deployment at a time. The node notifies the
 * leader when a copy has finished, failed or been removed, so the leader does not poll a finished copy.
 */
import { loginsOf } from "../../../model/storage/config-set.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import type { StandbyRequest, StandbyResponse } from "../../../model/images/image-copies.ts";
import { ownImage } from "../../../model/images/own-image.ts";
import { pinFor, referenceWith } from "../../../model/images/pin.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ImageStore } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import {
  ensurePinned,
  hasPinned,
  sourcesFor,
  type ImageSourcePorts,
  type ImageSources,
} from "../spec/pinned-images.ts";
import type { StandbyImages } from "./standby-images.ts";

export interface StandbyCopiesPorts extends ImageSourcePorts {
  readonly images: ImageStore;
  readonly nodeImages: { readonly standby: StandbyImages };
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Copy {
  readonly key: string;
  readonly abort: AbortController;
  leader: NodeId;
  request: StandbyRequest;
  response: StandbyResponse;
  /** The leader has not received the notification about `response`. */
  isUnreported: boolean;
}

/** The interval of the local check of the disk and the copies. */
const checkIntervalMs = 5_000;
const notifyTimeoutMs = 2_000;
const copying: StandbyResponse = { kind: "copying" };
const removed: StandbyResponse = {
  kind: "refusal",
  detail: "its copy was removed, by a command or for lack of disk space",
};

export class StandbyCopies {
  readonly #ports: StandbyCopiesPorts;
  readonly #isEnabled: boolean;
  readonly #copies = new Map<DeploymentId, Copy>();
  #queue: Promise<void> = Promise.resolve();
  #cancel: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: StandbyCopiesPorts, { standbyImages }: { readonly standbyImages?: "on" | "off" }) {
    this.#ports = ports;
    this.#isEnabled = standbyImages !== "off";
    ports.peers.handle(methods.releaseImages, (from, { deployment }) => {
      // A new leader may have asked for the copy in the meantime.
      if (this.#copies.get(deployment)?.leader === from) this.#drop(deployment);
      return {};
    });
  }

  /** `objection` is the reason why this node could not run the replica. */
  async keep(
    leader: NodeId,
    request: StandbyRequest,
    objection: string | undefined,
  ): Promise<StandbyResponse> {
    const { needs, template, pins, isRequired } = request;
    if (!this.#isEnabled && !isRequired) return { kind: "off" };
    const before = this.#copies.get(needs.deployment)?.response;
    const isPresent = objection === undefined && (await this.#isPresent(request));
    const key = JSON.stringify([
      needs.images.map((one) => referenceWith(pins, one)),
      loginsOf(template),
      isRequired,
    ]);
    const known = this.#copies.get(needs.deployment);
    const isSame = known?.key === key;
    const failure = before?.kind === "ready" ? removed : before;
    const detail =
      objection ?? (isSame && !isPresent && failure?.kind === "refusal" ? failure.detail : undefined);
    if (!isSame || detail !== undefined) this.#drop(needs.deployment);
    // No other node can stand in for a secondary, so it protects the images even while it refuses.
    if (detail === undefined || isRequired)
      this.#ports.nodeImages.standby.keep(
        needs.deployment,
        template,
        pins,
        isRequired ? "required" : "optional",
      );
    if (detail !== undefined) return { kind: "refusal", detail };
    const copy: Copy = Object.assign(
      isSame ? known : { key, abort: new AbortController(), response: copying },
      {
        leader,
        request,
        isUnreported: false,
      },
    );
    this.#copies.set(needs.deployment, copy);
    if (isPresent) copy.response = { kind: "ready" };
    else if (!isSame) this.#queue = this.#queue.then(() => this.#fetch(copy));
    this.watch();
    return copy.response;
  }

  /** Starts the periodic check, which sends nothing while the copies are intact, and ends with the last copy. */
  watch(): void {
    const { clock, logger } = this.#ports;
    if (this.#cancel !== undefined || this.#isClosed) return;
    this.#cancel = clock.at(clock.now() + checkIntervalMs, async () => {
      const hasCopies = await this.#check().catch((error: unknown) => {
        logger.debug("cannot check the standby images", { error: errorMessage(error) });
        return true;
      });
      this.#cancel = undefined;
      if (hasCopies || this.#copies.size > 0) this.watch();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
    for (const { abort } of this.#copies.values()) abort.abort();
  }

  async #check(): Promise<boolean> {
    const { images, nodeImages } = this.#ports;
    const hasCopies = await images.evictStandby();
    for (const [deployment, copy] of this.#copies) {
      if (!nodeImages.standby.has(deployment)) this.#drop(deployment);
      else if (copy.response.kind === "ready" && !(await this.#isPresent(copy.request)))
        this.#report(copy, removed);
      else if (copy.isUnreported) this.#report(copy, copy.response);
    }
    return hasCopies;
  }

  async #fetch(copy: Copy): Promise<void> {
    const { request, abort } = copy;
    try {
      for (const container of containersOf(request)) {
        abort.signal.throwIfAborted();
        await ensurePinned(
          this.#sources(request),
          container,
          pinFor(request.pins, container.image),
          abort.signal,
        );
      }
      this.#report(copy, { kind: "ready" });
    } catch (error) {
      this.#report(copy, { kind: "refusal", detail: errorMessage(error) });
    }
  }

  #report(copy: Copy, response: StandbyResponse): void {
    if (copy.abort.signal.aborted) return;
    Object.assign(copy, { response, isUnreported: true });
    // The next check repeats a notification that fails.
    this.#ports.peers
      .call(copy.leader, methods.imagesChanged, { group: copy.request.group }, notifyTimeoutMs)
      .then(() => void (copy.isUnreported &&= copy.response !== response))
      .catch(() => {});
  }

  #drop(deployment: DeploymentId): void {
    this.#copies.get(deployment)?.abort.abort();
    this.#copies.delete(deployment);
    this.#ports.nodeImages.standby.release(deployment);
  }

  async #isPresent(request: StandbyRequest): Promise<boolean> {
    const sources = this.#sources(request);
    for (const container of containersOf(request))
      if (!(await hasPinned(sources, container, pinFor(request.pins, container.image)))) return false;
    return true;
  }

  #sources({ needs, template, holders, isRequired }: StandbyRequest): ImageSources {
    const namespace = needs.name?.split("/")[0] ?? "";
    return sourcesFor(this.#ports, { namespace, template }, { holders, isStandby: !isRequired });
  }
}

/** Every image has a digest by now, so `pull: always` has nothing to resolve. */
function containersOf({ template }: StandbyRequest): readonly Pick<ContainerTemplate, "image" | "pull">[] {
  return [...template.initContainers, ...template.containers]
    .filter(({ image }) => image !== ownImage)
    .map(({ image, pull }) => ({ image, pull: pull === "never" ? pull : "missing" }));
}
