/** Whether what a write asked for is so, judged from one look at the deployment after the other. */
import type { WriteAnswer } from "../../api/writes.ts";
import { hasOwnNumber } from "../../model/spec-version.ts";
import { deploymentName } from "../../model/spec.ts";
import { imageWords } from "../../model/template.ts";
import { troublesOf, type Trouble } from "../../model/trouble.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { CommandFailure } from "../failures.ts";
import { isJobFulfilled } from "./job-fulfilment.ts";
import { Settling } from "./settling.ts";
import { briefWords, dismissalWords, statusWords, troubleWords } from "../../format/trouble-words.ts";
import { formatSchedulingReasons } from "../../format/event-cause.ts";

/** What is judged from other machines and deployments may lag behind a change that was made there a moment ago. */
const hearsayMs = 1_000;

function isHearsay({ kind }: Trouble): boolean {
  return kind !== "failed" && kind !== "cannot-start" && kind !== "version-failed";
}

export class Fulfilment {
  readonly #write: WriteAnswer;
  readonly #settling: Settling;
  #stuckSinceMs: number | undefined;

  constructor(write: WriteAnswer, nowMs: number) {
    this.#write = write;
    this.#settling = new Settling(nowMs);
  }

  /**
   * `state` is in words for people.
   * Throws when what was asked for will not come: somebody else has changed the deployment since,
   * or only a person can help.
   */
  look(
    view: DeploymentView,
    nowMs: number,
  ): {
    readonly isDone: boolean;
    readonly state: string;
    readonly againMs?: number;
    readonly isAtWork?: boolean;
  } {
    this.#settling.look(view, nowMs);
    // What failed before the write does not stand in its way.
    const troubles = troublesOf(view, { nowMs: Date.now() }).filter(
      (one) => one.kind !== "version-failed" || one.templateHash === this.#write.templateHash,
    );
    const { job } = view;
    const state = job === undefined ? this.#describe(view, troubles, nowMs) : statusWords(view, troubles);
    if (!hasSeen(view, this.#write)) return { isDone: false, state };
    // What is wrong with the version before does not stand in its way either.
    if (view.heldUpdate?.templateHash === this.#write.templateHash)
      return { isDone: false, state: `its update ${formatSchedulingReasons(view.heldUpdate.reasons)}` };
    const failure = troubles.find(({ kind }) => kind === "version-failed") ?? pastFailure(view, this.#write);
    if (failure !== undefined) throw dismissal(view, failure);
    refuseOthers(view, this.#write);
    this.#refuseStuck(view, troubles, nowMs);
    if (job !== undefined)
      return { isDone: isJobFulfilled(view, job), state, isAtWork: job.working?.begunMs !== undefined };
    const held = heldBy(view);
    const rests = held.map((replica) => this.#restMs(view, replica, nowMs));
    const isMoving = troubles.some(({ kind, needs }) => kind === "misplaced" && needs === "time");
    if (isMoving || held.length !== view.desired || rests.includes(undefined))
      return { isDone: false, state };
    const againMs = Math.max(0, ...rests.map((rest) => rest ?? 0));
    return { isDone: againMs === 0, state, againMs };
  }

  #refuseStuck(view: DeploymentView, troubles: readonly Trouble[], nowMs: number): void {
    const stuck = troubles.find(({ needs }) => needs === "person");
    if (stuck === undefined) {
      this.#stuckSinceMs = undefined;
      return;
    }
    this.#stuckSinceMs ??= nowMs;
    if (!isHearsay(stuck) || nowMs - this.#stuckSinceMs >= hearsayMs) throw dismissal(view, stuck);
  }

  /** Until the replica can be called settled; undefined while something else has to happen before. */
  #restMs(view: DeploymentView, replica: ReplicaView, nowMs: number): number | undefined {
    if (replica.templateHash !== view.templateHash) return undefined;
    return replica.phase === "completed" ? 0 : this.#settling.restMs(replica, nowMs);
  }

  #describe(view: DeploymentView, troubles: readonly Trouble[], nowMs: number): string {
    const waiting = view.replicas.filter((replica) => {
      const restMs = this.#restMs(view, replica, nowMs);
      return restMs === undefined || (restMs > 0 && this.#settling.restartsOf(replica) > 0);
    });
    const isUpdate = view.replicas.some(({ templateHash }) => templateHash !== view.templateHash);
    const surplus = heldBy(view).length - view.desired;
    const restarts = Math.max(0, ...waiting.map((replica) => this.#settling.restartsOf(replica)));
    const reasons = [
      ...briefWords(view, troubles.filter(saysMore)).slice(0, 3),
      ...(surplus > 0 && !isUpdate ? [`${surplus} more still to end`] : []),
      ...(restarts === 0 ? [] : [`started again ${restarts === 1 ? "once" : `${restarts} times`}`]),
    ];
    const running = view.replicas.length - waiting.length;
    const run = isUpdate ? "run what is declared" : "run";
    return [`${running} of ${view.desired} replicas ${run}`, ...reasons].join("; ");
  }
}

/** Than that not all replicas run yet. */
function saysMore(trouble: Trouble): boolean {
  if (trouble.kind === "starting") return trouble.message !== undefined || trouble.pulls.length > 0;
  return trouble.kind !== "changing" && trouble.kind !== "updating";
}

export function dismissal(view: DeploymentView, trouble: Trouble): CommandFailure {
  const { next } = troubleWords(view, trouble);
  return new CommandFailure({ code: "failed", message: dismissalWords(view, trouble), next });
}

/** The next version may follow a failure before anybody has looked: a secret that went back with an image is tried alone at once. */
function pastFailure(view: DeploymentView, { templateHash }: WriteAnswer): Trouble | undefined {
  const { rollout } = view;
  const failed = rollout?.former.find((one) => one.templateHash === templateHash && one.outcome === "failed");
  if (rollout === undefined || failed === undefined || view.templateHash === templateHash) return undefined;
  const failure = { version: failed.version, templateHash, cause: failed.cause ?? "" };
  return troublesOf({ ...view, rollout: { ...rollout, failure } }, { nowMs: Date.now() }).find(
    ({ kind }) => kind === "version-failed",
  );
}

/** The replicas that take room on a node. */
function heldBy({ replicas }: DeploymentView): readonly ReplicaView[] {
  return replicas.filter(({ phase }) => phase !== "broken" && phase !== "stopped");
}

function hasSeen(view: DeploymentView, write: WriteAnswer): boolean {
  // A charter knows the epoch, and neither number nor template.
  if (view.freshness.source === "charter") return false;
  if (view.epoch !== write.epoch) return view.epoch > write.epoch;
  return view.freshness.index >= write.index;
}

/** A later write of the very same is as good as the one that is waited for. */
function refuseOthers(view: DeploymentView, write: WriteAnswer): void {
  const { desired, name, namespace, spec, status } = view;
  const isSameTemplate = view.templateHash === write.templateHash;
  // Runs, machines and load come and go.
  const isSpread = spec.job !== undefined || (hasOwnNumber(spec) && desired * write.desired > 0);
  if (status === "active" && isSameTemplate && (isSpread || desired === write.desired)) return;
  const replicas = desired === 1 ? "1 replica" : `${desired} replicas`;
  const change = isSameTemplate
    ? `it is to have ${replicas}, not ${write.desired}`
    : `another declaration holds, ${replicas} of ${imageWords(spec.template)}`;
  throw new CommandFailure({
    code: "conflict",
    message:
      status === "active"
        ? `${deploymentName(view)} was changed by somebody else since: ${change}`
        : `${deploymentName(view)} is being deleted: somebody else asked for that since`,
    next: `muster inspect ${name} -n ${namespace} shows what holds now; run the command again if yours shall hold`,
  });
}
