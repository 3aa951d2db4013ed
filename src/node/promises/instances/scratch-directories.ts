/** The life cycle of each instance's scratch directories, which are keyed by the instance's endpoint ID. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { endpointIdOf, ownerOf } from "../../../core/supervisor/containers/container-ids.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { effectiveResources, type ScratchMount } from "../../../model/deployment/template.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { ScratchStore } from "../../../ports/scratch-store.ts";
import type { ContainerStatus } from "../../../ports/container-runtime.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { containersOf } from "../../../model/storage/config.ts";
import { setDirectoryOf, setMountsOf } from "../spec/set-directories.ts";
import type { ExpansionContext } from "../spec/expanded-container.ts";
import { groupMarkers } from "../spec/container-spec.ts";

export interface ScratchPorts {
  readonly scratch: ScratchStore;
  readonly logger: Logger;
}

export class ScratchDirectories {
  readonly #ports: ScratchPorts;

  constructor(ports: ScratchPorts) {
    this.#ports = ports;
  }

  /** Returns the host path of each scratch directory that the container mounts, by name. */
  async open(terms: PromiseTerms, { mounts }: ContainerTemplate): Promise<ReadonlyMap<string, string>> {
    const paths = new Map<string, string>();
    for (const mount of mounts) {
      if (mount.kind !== "scratch") continue;
      const { name, memory } = mount;
      const request = memory === true ? { name, memoryBytes: tmpfsBytesOf(mount, terms.template) } : { name };
      paths.set(name, await this.#ports.scratch.directory(endpointIdOf(terms), request));
    }
    if (mounts.some((mount) => "group" in mount))
      paths.set(
        groupMarkers,
        await this.#ports.scratch.directory(endpointIdOf(terms), { name: groupMarkers }),
      );
    return paths;
  }

  /** Writes the directories of the container's config sets, and returns their host paths by target. */
  async openSets(
    container: ContainerTemplate,
    context: ExpansionContext,
  ): Promise<ReadonlyMap<string, string>> {
    // All writes are queued at once, so that none can follow a refresh with newer values.
    const paths = setMountsOf(container).map(async (mount) => {
      const directory = setDirectoryOf(container, mount, context);
      const { path, current } = await this.#ports.scratch.publish(endpointIdOf(context.terms), directory);
      return [mount.target, mount.subpath === undefined ? path : current] as const;
    });
    return new Map(await Promise.all(paths));
  }

  refreshSets(context: ExpansionContext): Promise<void> {
    const directories = containersOf(context.terms.template).flatMap((container) =>
      setMountsOf(container)
        .filter(({ subpath }) => subpath === undefined)
        .map((mount) => setDirectoryOf(container, mount, context)),
    );
    // A reloader's directory changes last, because usually only its program has nested mounts.
    directories.sort((a, b) => b.mountPoints.length - a.mountPoints.length);
    return this.#ports.scratch.refresh(endpointIdOf(context.terms), directories);
  }

  /** Never rejects. After a failure, the next agent's `sweep` tries again. */
  async remove(endpointId: string): Promise<void> {
    await this.#ports.scratch.remove(endpointId).catch((error: unknown) => {
      this.#ports.logger.warn("failed to remove scratch directories", {
        instance: endpointId,
        error: String(error),
      });
    });
  }

  /** Starts removing the directories of all other instances. Call before the supervisor starts. */
  async sweep(live: readonly PromiseTerms[]): Promise<void> {
    const kept = new Set(live.map(endpointIdOf));
    for (const id of await this.#ports.scratch.list()) if (!kept.has(id)) void this.remove(id);
  }
}

interface Promises {
  get(promise: PromiseId): { readonly terms: PromiseTerms } | undefined;
  giveBack(promises: readonly PromiseId[], reason: Cause): void;
}

/** Has the instance replaced, because a restarted container would find the same files and be killed again. */
export function replaceIfScratchFull(
  promises: Promises,
  { isScratchFull, labels, message }: ContainerStatus,
): void {
  const owner = isScratchFull === true ? ownerOf(labels) : undefined;
  const terms = owner && promises.get(owner.promise)?.terms;
  if (terms !== undefined && terms.template.restart !== "never")
    promises.giveBack([terms.id], message ?? causeText("scratch-full"));
}

/**
 * Caps a tmpfs at the replica's memory limit. Its files outlive the cgroup that wrote them, so a restarting
 * container could otherwise fill the node's memory.
 */
function tmpfsBytesOf({ sizeBytes = 0 }: ScratchMount, template: ReplicaTemplate): number {
  const limitOf = (container: ContainerTemplate): number =>
    effectiveResources(template, container).memoryBytes;
  const limits = template.containers.map(limitOf);
  if (limits.includes(0)) return sizeBytes;
  const limit = Math.max(
    limits.reduce((sum, bytes) => sum + bytes),
    ...template.initContainers.map(limitOf),
  );
  return sizeBytes === 0 ? limit : Math.min(sizeBytes, limit);
}
