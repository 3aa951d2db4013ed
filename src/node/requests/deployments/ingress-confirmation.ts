/**
 * Confirms that every ingress enforces the restrictions that a declaration has added to its hosts. The cohort's
 * state has `unconfirmedIndex` until then. docs/internals/protocols/ingress.md has the rules.
 */
import type { DeploymentsApi } from "../../../api/deployments.ts";
import type { UserChange } from "../../../core/cohort/log/commands.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { isEligible } from "../../../model/fleet/member-filter.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { GroupId } from "../../../model/ids.ts";
import { ingressKey } from "../../../model/ingress/status.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ignoreRefusal, type Problem } from "../../../model/problems/problem.ts";
import { shortList } from "../../../model/short-list.ts";
import { ackTimeoutMs } from "../../../model/watch/route.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { CohortMember } from "../../cohorts/cohort-member.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { DroppedMembers, type DroppedMembersSource } from "../../fleet/membership/dropped-members.ts";
import { queryTimeoutMs } from "../../peers/query-members.ts";

export interface IngressConfirmationPorts {
  readonly clock: Clock;
  readonly discovery: Discovery;
  readonly membership: DroppedMembersSource;
  readonly cohortMembers: Pick<CohortMembers, "onStep">;
}

interface Deployments extends Pick<DeploymentsApi, "inspect"> {
  change(key: DeploymentSpec, options: { requestId: string }, change: UserChange): Promise<unknown>;
}

const unnamed = ["some machines"];
const retryMs = { first: 5_000, last: 60_000 } as const;

export class IngressConfirmation {
  readonly #ports: IngressConfirmationPorts;
  readonly #deployments: Deployments;
  readonly #dropped: DroppedMembers;
  readonly #retrying = new Set<CohortMember>();

  constructor(ports: IngressConfirmationPorts, deployments: Deployments) {
    [this.#ports, this.#deployments] = [ports, deployments];
    this.#dropped = new DroppedMembers(ports.membership);
    ports.cohortMembers.onStep((member) => {
      if (member.state?.unconfirmedIndex !== undefined && !this.#retrying.has(member))
        void this.#retry(member);
    });
  }

  /** Waits for the ingresses to apply the log entry `index`, and records that. Returns a problem if one is silent. */
  async confirm(
    spec: DeploymentSpec,
    group: GroupId | undefined,
    index: number,
  ): Promise<Problem | undefined> {
    const silent = (group && (await this.#silentMachines(group, index).catch(ignoreRefusal))) || unnamed;
    if (silent.length > 0)
      return {
        code: "unreachable",
        message: `${deploymentName(spec)} is stored, but the ingress on ${shortList(silent, 10)} has not confirmed its restrictions, and may still admit requests without them`,
        ...advise`apply again once that ingress runs and is reachable; if its machine is powered off, first run ${{ kind: "confirm-off" }}`,
      };
    // The leader repeats the confirmation if this write fails.
    const requestId = sha256Hex(`confirmed ${group} ${index}`);
    await this.#deployments.change(spec, { requestId }, { kind: "confirmed", index });
    return undefined;
  }

  /** The leader confirms too, so that an apply does not wait for a restriction that has long been enforced. */
  async #retry(member: CohortMember): Promise<void> {
    this.#retrying.add(member);
    for (let ms: number = retryMs.first; member.isCurrentLeader; ms = Math.min(2 * ms, retryMs.last)) {
      await pause(this.#ports.clock, ms);
      const { state, isCurrentLeader } = member;
      if (!isCurrentLeader || state?.unconfirmedIndex === undefined) break;
      await this.confirm(state.spec, state.group, state.unconfirmedIndex).catch(() => {});
    }
    this.#retrying.delete(member);
  }

  /** Returns the names of the machines whose proxy may still serve an earlier route. */
  async #silentMachines(group: GroupId, index: number): Promise<readonly string[]> {
    const { discovery } = this.#ports;
    const ingress = await this.#deployments.inspect(ingressKey);
    if (!ingress.ok && ingress.error.code === "not-found") return [];
    const place = ingress.ok ? ingress.value.spec.place : undefined;
    // A cordoned or draining machine may still have its replica.
    const mayServe = ({ meta: { condition: _condition, ...meta }, ...member }: MemberRecord): boolean =>
      !discovery.isOff(member.id) && (!ingress.ok || isEligible({ ...member, meta }, { place }));
    const timeoutMs = ackTimeoutMs + queryTimeoutMs;
    const asked = await discovery.query(methods.confirmRoute, { group, index }, { timeoutMs });
    const down = asked.silent > 0 ? (await discovery.list({ statuses: ["dead", "suspect"] })).rows : [];
    const exempt = down.flatMap((member) => (mayServe(member) ? [] : member.name));
    const dropped = discovery.isPartial ? [] : this.#dropped.records().filter(mayServe);
    const names = [...asked.rows.map(({ member }) => member), ...dropped].map(({ name }) => name);
    names.push(...asked.unreachable.filter((name) => !exempt.includes(name)));
    // A partial view names only the first silent machines.
    const hasOthers = asked.coverage < 1 || asked.silent > exempt.length;
    return names.length === 0 && hasOthers ? unnamed : names.toSorted();
  }
}
