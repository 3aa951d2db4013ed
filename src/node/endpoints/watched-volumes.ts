/** Reports the machines of shared replicated volumes to the leaders that place replicas or copies beside them. */
import { watchedVolumesOf } from "../../core/cohort/shared-volumes/volume-nodes.ts";
import type { Followed } from "../../core/endpoints/machine.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { DeploymentId } from "../../model/ids.ts";
import type { VolumeNodes } from "../../model/network/endpoints.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { AwaitedPorts } from "./awaited-deployments.ts";

interface Watch {
  readonly spec: DeploymentSpec | undefined;
  /** The names of the volumes, by holder. */
  readonly volumes: ReadonlyMap<DeploymentId, string>;
  /** Identifies the last report. */
  reported?: string;
}

export class WatchedVolumes {
  readonly #endpoints: AwaitedPorts;
  readonly #discovery: Pick<Discovery, "subscribe">;
  readonly #watches = new Map<CohortMember, Watch>();

  constructor(endpoints: AwaitedPorts, discovery: Pick<Discovery, "subscribe">) {
    this.#endpoints = endpoints;
    this.#discovery = discovery;
  }

  /** Every member follows the holders, so that a leader that is elected during a failover needs no lookup. */
  stepped(member: CohortMember): void {
    const spec = member.isClosed || member.state?.status !== "active" ? undefined : member.state.spec;
    const before = this.#watches.get(member);
    if (before !== undefined && before.spec === spec) return this.#report(member, before);
    const holders =
      spec &&
      watchedVolumesOf(spec).map(
        (volume) => [deploymentIdOf(spec.namespace, holderNameOf(volume)), volume] as const,
      );
    if (before === undefined && holders?.[0] === undefined) return;
    const watch = { spec, volumes: new Map(holders) };
    for (const holder of watch.volumes.keys()) this.#endpoints.follow(holder);
    for (const holder of before?.volumes.keys() ?? []) this.#endpoints.unfollow(holder);
    if (watch.volumes.size === 0) this.#watches.delete(member);
    else this.#watches.set(member, watch);
    this.#report(member, watch);
  }

  changed({ deployment }: Followed): void {
    for (const [member, watch] of this.#watches)
      if (watch.volumes.has(deployment)) this.#report(member, watch);
  }

  #report(member: CohortMember, watch: Watch): void {
    const volumes = new Map<string, VolumeNodes>();
    const mounted: string[] = [];
    for (const [holder, volume] of watch.volumes) {
      const { volumeNodes, replicas = [] } = this.#endpoints.current(holder)?.endpoints ?? {};
      if (volumeNodes !== undefined) volumes.set(volume, volumeNodes);
      if (replicas.length > 0) mounted.push(volume);
    }
    const report = JSON.stringify([member.isCurrentLeader && member.state?.stewardTerm, mounted, ...volumes]);
    if (report === watch.reported) return;
    watch.reported = report;
    const nodes = [...volumes.values()].flatMap(({ primary = [], secondary = [] }) =>
      [primary, secondary].flat(),
    );
    this.#discovery.subscribe(`volumes/${member.serial}`, nodes);
    if (member.isCurrentLeader) member.feed({ kind: "volumes", volumes });
  }
}
