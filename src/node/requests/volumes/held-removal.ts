/** Removes a shared replicated volume from the fleet: first its holder, and then each copy. */
import { type Clock, pause } from "../../../ports/clock.ts";
import type { DeploymentKey, DeploymentsApi } from "../../../api/deployments.ts";
import { isRepeatAfterDeletion } from "../../../core/cohort/lineages/inherited-requests.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Peers } from "../../peers/peers.ts";
import { type Problem, ProblemError } from "../../../model/problems/problem.ts";
import type { SharedVolume } from "../../../model/scheduling/offers.ts";
import type { VolumesApi } from "../../../api/volumes.ts";
import type { WriteOptions } from "../../../api/writes.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { formatSubject } from "../../../format/volume-names.ts";
import { holderNameOf } from "../../../model/storage/guest-volume.ts";
import { isHolder, usedVolumeProblem } from "../../../model/storage/held-volumes.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { CopyView } from "../../../model/problems/deployment-problem.ts";
import { type ListedDeployment, isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { sharedVolumesOf } from "../../../model/deployment/template.ts";

export interface HeldRemovalPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly promiseTable: { entries(): Iterable<{ readonly terms: PromiseTerms }> };
  readonly deployments: Pick<DeploymentsApi, "list" | "inspect" | "delete">;
}

/** Covers the unmount, and the stop of users that were just deleted. */
const removalMs = 30_000;
const retryMs = 250;

export class HeldRemoval {
  readonly #ports: HeldRemovalPorts;
  readonly #volumes: VolumesApi;

  constructor(ports: HeldRemovalPorts, volumes: VolumesApi) {
    this.#ports = ports;
    this.#volumes = volumes;
    ports.peers.handle(methods.heldVolumeUsers, async (_from, { volume }) => ({
      deployments: [...ports.promiseTable.entries()].flatMap(
        ({ terms: { deployment, namespace, template } }) =>
          heldVolumesOf(template).some((one) => `${namespace}/${one}` === volume) ? deployment : [],
      ),
    }));
  }

  /** Rejects with ProblemError. A repeated request finishes an interrupted removal. */
  async remove(namespace: string, volume: string, options: WriteOptions): Promise<void> {
    const { deployments } = this.#ports;
    const key = { namespace, name: holderNameOf(volume) };
    const found = await deployments.inspect(key);
    if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
    const { nodes } = await this.#volumes.listAll();
    const withCopy = nodes.filter(({ volumes }) =>
      volumes.some((one) => one.namespace === namespace && one.name === key.name && one.copy !== undefined),
    );
    const logged = found.ok ? (found.value.copies ?? []).flatMap(({ copies }) => copies) : [];
    if (found.ok ? !isHolder(found.value) : withCopy.length === 0)
      throw new ProblemError({
        code: "not-found",
        message: `the namespace ${namespace} has no replicated volume ${volume}`,
        ...advise`${{ kind: "list-volumes" }} lists the volumes of all nodes`,
      });
    const away = logged.find(({ node }) => !nodes.some((one) => one.node === node));
    const all = await deployments.list(namespace, { complete: true });
    const problem =
      usedVolumeProblem(key, all, "removed") ??
      (away && awayProblem(key, away.nodeName)) ??
      (await this.#changingUserProblem(`${namespace}/${volume}`, all, logged));
    if (problem !== undefined) throw new ProblemError(problem);
    const deleted = await deployments.delete(key, options);
    // The copies of a volume that was created again after the first request must stay.
    if (!deleted.ok && (deleted.error.code !== "not-found" || isRepeatAfterDeletion(deleted.error)))
      throw new ProblemError(deleted.error);
    const targets = new Map([...withCopy, ...logged].map(({ node, nodeName }) => [node, nodeName]));
    await this.#removeCopies(`${namespace}/${volume}`, targets);
  }

  /** Finds a user that is between two versions: its old replicas still run, or it waits for the plain volume. */
  async #changingUserProblem(
    volume: SharedVolume,
    all: readonly ListedDeployment[],
    copies: readonly CopyView[],
  ): Promise<Problem | undefined> {
    const responses = await Promise.all(
      copies.map(({ node }) => this.#ports.peers.call(node, methods.heldVolumeUsers, { volume }, removalMs)),
    );
    const running = responses.flatMap(({ deployments }) => deployments);
    const user = all
      .filter(isKnown)
      .filter((view) => view.status === "active" && !isHolder(view))
      .find(({ id, spec }) => running.includes(id) || sharedVolumesOf(spec).includes(volume));
    return (
      user && {
        code: "conflict",
        message: `volume ${volume} was not removed: ${user.name} still uses it`,
        ...advise`${{ kind: "inspect", deployment: deploymentName(user) }} shows whether an update is in progress; add --copy to remove only this machine's unused copy`,
      }
    );
  }

  /** Retries, because a node refuses while its copy is open, and while another node has an older copy. */
  async #removeCopies(volume: SharedVolume, remaining: Map<NodeId, string>): Promise<void> {
    const { clock, peers } = this.#ports;
    const [namespace = "", name = ""] = volume.split("/");
    for (const end = clock.now() + removalMs; ; await pause(clock, retryMs)) {
      const refusals: string[] = [];
      for (const [node, nodeName] of remaining) {
        const { refusal } = await peers
          .call(node, methods.removeVolume, { namespace, name: holderNameOf(name), volume: name }, removalMs)
          .catch((error: unknown) => ({ refusal: errorMessage(error) }));
        if (refusal === undefined) remaining.delete(node);
        else refusals.push(`on ${nodeName}, ${refusal}`);
      }
      if (refusals.length === 0) return;
      if (clock.now() >= end)
        throw new ProblemError({
          code: "conflict",
          message: `volume ${volume} was not removed completely: ${refusals.join("; ")}`,
          next: "some copies may already be deleted; fix the cause, and run the command again",
          isOutcomeUnknown: true,
        });
    }
  }
}

function awayProblem(key: DeploymentKey, nodeName: string): Problem {
  const deployment = deploymentName(key);
  return {
    code: "conflict",
    message: `${formatSubject(key)} was not removed: ${nodeName} has a copy, and does not respond`,
    ...advise`start ${nodeName} again; or, if it is lost for good, first run ${{ kind: "forget-data", deployment, nodeName }}`,
  };
}
