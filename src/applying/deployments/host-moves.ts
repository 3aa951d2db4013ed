/**
 * Moves ingress host names between deployments in one apply, without downtime. Both deployments declare the
 * name until the new one has a ready replica. The old deployment then drops the name, and the ingress
 * switches in one step.
 */
import { sleep } from "../../client/sleep.ts";
import { claimsOfSpec, hostItemsOf, withHosts } from "../../model/ingress/claims.ts";
import { namespaceOf, placeOf, wildcardOver, type Claim } from "../../model/ingress/owners.ts";
import { withRestrictionsOf } from "../../model/ingress/restrictions.ts";
import { readSites } from "../../model/ingress/site.ts";
import { ingressKey } from "../../model/ingress/status.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { programsBytesMax } from "../../model/deployment/programs.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { portsOf } from "../../model/deployment/template.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import { readyWithinMsDefault } from "../../model/deployment/update-policy.ts";
import type { DeploymentView } from "../../model/views.ts";
import { OwnersStore } from "../../client/ingress/owners-store.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { writeEach, type SeveralWrites } from "../batch-writes.ts";
import { isPublished } from "../../client/queries/diagnosis-context.ts";
import type { DeploymentWrite } from "../changes.ts";
import { findAllowance } from "../../client/waiting/allowance.ts";
import { PollHistory } from "../../client/waiting/poll-history.ts";
import { isWorking } from "../../client/waiting/working.ts";

const pollMs = 250;
/**
 * Number of consecutive polls that must report a problem before the move is abandoned. One poll is not
 * enough, because a problem that depends on other nodes can still be reported briefly after it is fixed.
 */
const stuckPollsMax = 4;
/**
 * Time for every ingress replica to receive a change and to reload HAProxy. A replica reloads at most once a
 * second.
 */
export const propagationMs = 2_000;

/** The host names that move from one deployment (`from`) to others (`to`). */
export interface HostMove {
  /** The final spec of the old deployment. The spec has no hosts if the deployment is pruned. */
  readonly from: DeploymentSpec;
  /** The final spec plus the host names that are being handed over. */
  readonly interim: DeploymentSpec;
  readonly to: readonly DeploymentSpec[];
  readonly hosts: readonly string[];
  /** The hosts that move to another namespace, each mapped to that namespace. */
  readonly transfers: ReadonlyMap<string, string>;
}

export interface MoveFacts {
  /** The specs that can start before anything is pruned. */
  readonly specs: readonly DeploymentSpec[];
  /** The active deployments in the namespaces of `specs`. */
  readonly live: readonly DeploymentView[];
  readonly pruned: readonly DeploymentView[];
  /** Only an operator can give a host to another namespace. */
  readonly isOperator: boolean;
  /** The specs that must scale down first, to free quota for the other specs. */
  readonly shrinking?: readonly DeploymentSpec[];
}

const keyOf = ({ deployment, site }: Claim): string => `${deployment} ${site.host}${placeOf(site)}`;

export function hostMovesOf({
  specs,
  live,
  pruned,
  isOperator,
  shrinking = [],
}: MoveFacts): readonly HostMove[] {
  const finals = new Map(
    [...live.map(({ spec }) => spec), ...pruned.map(({ spec }) => withHosts(spec, [])), ...specs].map(
      (spec) => [deploymentName(spec), spec],
    ),
  );
  const before = new Set(live.flatMap(({ spec }) => claimsOfSpec(spec)).map(keyOf));
  const after = [...finals.values()].flatMap(claimsOfSpec);
  const staying = new Set(after.map(keyOf));
  // Returns the specs that take over a host name that another deployment drops. A spec qualifies if it newly
  // claims the host. An existing claim on exactly the dropped host and path also qualifies, because an
  // interrupted apply may have added that claim.
  const successorsOf = (lost: Claim): readonly DeploymentSpec[] => {
    const { host } = lost.site;
    const namespace = namespaceOf(lost.deployment);
    const related = after.filter(({ site }) => site.host === host || site.host === wildcardOver(host));
    const near = related.filter(({ deployment }) => namespaceOf(deployment) === namespace);
    const successors = (near.length > 0 || !isOperator ? near : related).filter(
      (one) =>
        !before.has(keyOf(one)) || (one.site.host === host && placeOf(one.site) === placeOf(lost.site)),
    );
    return specs.filter((spec) =>
      successors.some(
        ({ deployment }) => deployment === deploymentName(spec) && deployment !== lost.deployment,
      ),
    );
  };
  return live.flatMap((view): readonly HostMove[] => {
    const from = finals.get(deploymentName(view));
    if (from === undefined || from === view.spec) return [];
    const handed = hostItemsOf(view.spec).flatMap((item) => {
      const [claim] = claimsOfSpec(withHosts(view.spec, [item]));
      if (claim === undefined || staying.has(keyOf(claim))) return [];
      const { site } = claim;
      const isServed = site.kind === "redirect" || (site.kind !== "closed" && view.running > 0);
      const successors = isServed ? successorsOf(claim) : [];
      // Set the port explicitly, because the default port may differ in the old deployment's new template.
      const kept = "port" in site ? { ...item, port: site.port } : item;
      return successors.length === 0 ? [] : [{ item: kept, host: site.host, heirs: successors }];
    });
    const to = [...new Set(handed.flatMap(({ heirs: successors }) => successors))];
    const [moving, claimed] = [handed.map(({ item }) => item), to.flatMap(hostItemsOf)];
    // The successors' restrictions start before the switch.
    const guarded = withRestrictionsOf(withHosts(from, moving), withHosts(from, claimed));
    const items = [from, guarded].flatMap(hostItemsOf);
    const replicas = shrinking.includes(from) ? from.replicas : interimReplicas(from, view, to);
    const interim = { ...withHosts(from, items), replicas };
    const isValid =
      readSites(items, portsOf(from.template)).faults.length === 0 &&
      Buffer.byteLength(JSON.stringify(interim.programs)) <= programsBytesMax;
    if (to.length === 0 || !isValid) return [];
    const transfers = handed.flatMap(({ host, heirs: [successor] }) =>
      successor === undefined || successor.namespace === from.namespace
        ? []
        : [[host, successor.namespace] as const],
    );
    const hosts = [...new Set(handed.map(({ host }) => host))];
    return [{ from, interim, to, hosts, transfers: new Map(transfers) }];
  });
}

/**
 * Returns the old deployment's replica count during the move. A deployment that is being scaled to zero keeps
 * its replicas until the move ends, unless a successor may need their published ports.
 */
function interimReplicas(from: DeploymentSpec, view: DeploymentView, to: readonly DeploymentSpec[]): number {
  return from.replicas > 0 || (isPublished(view.spec) && to.some(isPublished))
    ? from.replicas
    : view.spec.replicas;
}

type Declare = (spec: DeploymentSpec) => Promise<DeploymentWrite>;

/**
 * Performs the host moves of one apply. If a successor does not become ready, the names stay with the old
 * deployment.
 */
export class HostMoves {
  readonly #client: MusterClient;
  readonly #pending: Map<string, HostMove>;

  constructor(client: MusterClient, moves: readonly HostMove[]) {
    this.#client = client;
    this.#pending = new Map(moves.map((move) => [deploymentName(move.from), move]));
  }

  /** Returns the spec to declare now in place of `spec`. */
  current(spec: DeploymentSpec): DeploymentSpec {
    return this.#pending.get(deploymentName(spec))?.interim ?? spec;
  }

  /**
   * Completes the moves whose deployments were all written successfully. Returns `written`, updated with the
   * responses to the final writes.
   */
  async complete(written: SeveralWrites, declare: Declare): Promise<SeveralWrites> {
    const confirmed = written.writes.filter((write) => !("unconfirmed" in write));
    const accepted = new Set(confirmed.map(({ key }) => deploymentName(key)));
    const moves = [...this.#pending.values()].filter(({ from, to }) =>
      [from, ...to].every((spec) => accepted.has(deploymentName(spec))),
    );
    const { ready, refusals } = await this.#switch(moves, declare);
    const last = await writeEach(
      ready.map(({ from }) => from),
      declare,
    );
    const responses = new Map(
      last.writes
        .filter((write) => write.kind === "deployment")
        .map(({ key, response }) => [deploymentName(key), response]),
    );
    const writes = written.writes.map((write) => {
      const response = responses.get(deploymentName(write.key));
      return response === undefined ? write : { ...write, response: { ...response, changed: true } };
    });
    return { ...last, writes, refusals: [...written.refusals, ...refusals, ...last.refusals] };
  }

  /**
   * Completes the moves from deployments that are about to be pruned. Returns the errors of failed moves,
   * which must prevent the pruning.
   */
  async beforePruning(): Promise<readonly unknown[]> {
    const { refusals } = await this.#switch([...this.#pending.values()], async (spec) => ({
      kind: "deployment",
      key: spec,
      response: await this.#client.declare(spec, { createOnly: false }),
    }));
    return refusals;
  }

  async #switch(
    moves: readonly HostMove[],
    declare: Declare,
  ): Promise<{ readonly ready: readonly HostMove[]; readonly refusals: readonly unknown[] }> {
    const timeouts = moves.flatMap(({ to }) => to.map(({ update }) => update?.readyWithinMs ?? 0));
    const deadlineMs = performance.now() + Math.max(readyWithinMsDefault, ...timeouts);
    const ready: HostMove[] = [];
    const refusals: unknown[] = [];
    for (const move of moves)
      try {
        for (const successor of move.to) await untilServing(this.#client, move, successor, deadlineMs);
        await transfer(this.#client, move);
        ready.push(move);
      } catch (error) {
        refusals.push(error);
        if (!(error instanceof ProblemError)) return { ready: [], refusals };
      }
    if (ready.length === 0) return { ready, refusals };
    await sleep(propagationMs);
    for (const { from } of ready) this.#pending.delete(deploymentName(from));
    // Drop the moved hosts but keep the `hosts` list, even if empty, so that the ingress can still reach the
    // replicas until every proxy has switched. Errors are ignored, because the next write declares or deletes
    // the deployment anyway.
    await writeEach(
      ready.map(({ from, interim }) => ({
        ...withHosts(from, hostItemsOf(from)),
        replicas: interim.replicas,
      })),
      declare,
    );
    await sleep(propagationMs);
    return { ready, refusals };
  }
}

export async function untilServing(
  client: MusterClient,
  { from, hosts }: HostMove,
  successor: DeploymentSpec,
  deadlineMs: number,
): Promise<void> {
  const wanted = claimsOfSpec(successor);
  const name = deploymentName(successor);
  const staying = (cause: string): ProblemError =>
    new ProblemError({
      code: "conflict",
      message: `cannot move ${hosts.join(", ")} from the deployment ${deploymentName(from)} to ${name}, because ${name} ${cause}`,
      next: `check the deployment with muster inspect ${name}; apply again once ${name} is running`,
    });
  const needsReplica = successor.replicas > 0 && wanted.some(({ site }) => site.kind !== "redirect");
  const polls = new PollHistory();
  for (let stuckPolls = 0; stuckPolls < stuckPollsMax; await sleep(pollMs)) {
    const view = await client.inspect(successor).catch((error: unknown) => {
      if (!(error instanceof ProblemError)) throw error;
      if (error.problem.code === "not-found") throw staying("was deleted");
    });
    if (view !== undefined) {
      polls.observe(view);
      const claimed = new Set(claimsOfSpec(view.spec).map(keyOf));
      const serves = !needsReplica || view.replicas.some((one) => one.ready && isWorking(one));
      if (wanted.every((claim) => claimed.has(keyOf(claim))) && serves) return;
      if (await findAllowance(client, view, polls)) deadlineMs = performance.now() + readyWithinMsDefault;
    }
    if (performance.now() > deadlineMs) throw staying("was not ready in time");
    if (view === undefined) continue;
    const isStuck = problemsOf(view, { nowMs: Date.now() }).some(({ needs }) => needs === "person");
    stuckPolls = isStuck ? stuckPolls + 1 : 0;
  }
  throw staying("cannot start");
}

/**
 * Assigns the moved host names to their new namespace in the ingress's ownership table. Otherwise a dropped
 * name would stay reserved for the old namespace for a grace period.
 */
async function transfer(client: MusterClient, { from, transfers }: HostMove): Promise<void> {
  if (transfers.size === 0) return;
  await new OwnersStore(client.stores, ingressKey).update((owners) => {
    const next = new Map(owners);
    for (const [host, namespace] of transfers)
      if (owners.get(host)?.namespace === from.namespace) next.set(host, { namespace, places: {} });
    return next;
  });
}
