/**
 * Writes declarations together with the dependency versions that they wait for. The deployment leaders
 * enforce the order, so `apply` can safely be interrupted at any point.
 */
import type { WriteResponse } from "../../api/writes.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { usesData, sharedVolumesOf } from "../../model/deployment/template.ts";
import { undeclaredVersion, type DeclaredOrder } from "../../model/deployment/update-order.ts";
import type { Sequence } from "./sequence.ts";
import type { DeploymentWrite } from "../changes.ts";
import { sharedVolumeNamesOf } from "../../model/storage/held-mounts.ts";

type Declare = (spec: DeploymentSpec, order: DeclaredOrder) => Promise<DeploymentWrite>;

export class OrderedWrites {
  readonly #sequence: Sequence;
  readonly #declare: Declare;
  readonly #differs: (spec: DeploymentSpec) => Promise<boolean>;
  readonly #responses = new Map<DeploymentName, WriteResponse | "refused">();
  /** Deployments that were declared before one of their dependencies. */
  readonly #early = new Set<DeploymentName>();

  /** `differs` returns whether declaring a spec would start a new version. */
  constructor(sequence: Sequence, declare: Declare, differs: (spec: DeploymentSpec) => Promise<boolean>) {
    this.#sequence = sequence;
    this.#declare = declare;
    this.#differs = differs;
  }

  /**
   * Call before writing `spec`. If an existing deployment is about to share one of its volumes with `spec`,
   * declares that deployment first, even if that deployment depends on `spec`. Otherwise the shared volume
   * would start empty.
   */
  async shareFirst(spec: DeploymentSpec, all: readonly DeploymentSpec[]): Promise<void> {
    const wanted = sharedVolumesOf(spec);
    if (wanted.length === 0 || !this.#sequence.hasOrder) return;
    for (const other of all) {
      const before = this.#sequence.viewOf(other)?.spec;
      if (other === spec || before === undefined || this.#responses.has(deploymentName(other))) continue;
      const isNew = (volume: string): boolean =>
        !sharedVolumeNamesOf(before).some((name) => volume === `${before.namespace}/${name}`);
      const isFirst = sharedVolumesOf(other).some((volume) => wanted.includes(volume) && isNew(volume));
      if (isFirst && this.#lacksResponses(other)) await this.write(other);
    }
  }

  async write(spec: DeploymentSpec): Promise<DeploymentWrite> {
    const name = deploymentName(spec);
    try {
      const write = await this.#write(spec);
      this.#responses.set(name, write.response);
      return write;
    } catch (error) {
      this.#responses.set(name, "refused");
      throw error;
    }
  }

  /**
   * Returns whether `spec` was declared before one of its dependencies, or depends on a spec that was. Such
   * a spec must be declared again, to record the dependency versions that it waits for.
   */
  isEarly(spec: DeploymentSpec): boolean {
    return this.#early.has(deploymentName(spec));
  }

  async #write(spec: DeploymentSpec): Promise<DeploymentWrite> {
    const sequence = this.#sequence;
    const before = sequence.viewOf(spec);
    const awaited = sequence.awaitedBy(spec, (other) => this.#hasNewVersion(other));
    const needed = [
      ...sequence.volumesOf(spec),
      ...sequence.dependenciesOf(spec).filter((one) => deploymentName(one) in awaited),
    ];
    const refused = needed.find((one) => this.#responses.get(deploymentName(one)) === "refused");
    if (refused !== undefined && (await this.#differs(spec)))
      throw new ProblemError({
        code: "conflict",
        message: `${deploymentName(spec)} was not applied: it depends on ${deploymentName(refused)}, which was rejected`,
        next: "fix the errors, then apply again",
      });
    const afterVersions = Object.fromEntries(
      Object.keys(awaited).map((name) => {
        const response = this.#responses.get(name);
        const { templateHash, epoch, index } = typeof response === "object" ? response : undeclaredVersion;
        return [name, { templateHash, epoch, index }];
      }),
    );
    const isAgain =
      sequence.runsAgain(spec) || sequence.followsJob(spec, awaited) || sequence.startsInOrder(spec, awaited);
    const again = isAgain ? ({ runsAgain: true } as const) : {};
    const write = await this.#declare(spec, { afterVersions, ...again });
    const isEarly =
      this.#lacksResponses(spec) || sequence.dependenciesOf(spec).some((one) => this.isEarly(one));
    if (isEarly) this.#early.add(deploymentName(spec));
    else this.#early.delete(deploymentName(spec));
    if (before === undefined || before.templateHash === write.response.templateHash) return write;
    // Offer no rollback for jobs or stateful deployments: a schema migration cannot be undone, and an older
    // version may not read data that a newer one wrote.
    const isLasting = sequence.isJob(spec) || spec.template.restart !== "always" || usesData(spec.template);
    const undoTo = before.rollout?.version;
    return {
      ...write,
      notes: [
        ...(write.notes ?? []),
        ...(sequence.isOutdated(spec) ? [{ kind: "job-outdated" } as const] : []),
        ...sequence.skippedJobNotes(spec, awaited),
      ],
      ...(sequence.hasOrder && spec.holder === undefined
        ? { update: isLasting || undoTo === undefined ? {} : { undoTo } }
        : {}),
      ...(Object.keys(awaited).length > 0 ? { awaits: awaited } : {}),
    };
  }

  #lacksResponses(spec: DeploymentSpec): boolean {
    return this.#sequence.dependenciesOf(spec).some((other) => !this.#responses.has(deploymentName(other)));
  }

  /** Returns true if the deployment got a new version, or if that is not known yet. */
  #hasNewVersion(spec: DeploymentSpec): boolean {
    const response = this.#responses.get(deploymentName(spec));
    return (
      typeof response !== "object" || response.templateHash !== this.#sequence.viewOf(spec)?.templateHash
    );
  }
}
