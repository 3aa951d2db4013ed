/** Formats a deployment's problems and suggested fixes. The diagnosis itself is in src/model/trouble.ts. */
import { commandOf } from "../model/advice-words.ts";
import type { Advice } from "../model/advice.ts";
import { unreachable } from "../model/assert.ts";
import type { DeploymentName } from "../model/ids.ts";
import { formatOpenRun } from "../model/jobs/open-run.ts";
import { limitWords } from "../model/limit-hits.ts";
import { loadImageAdvice } from "../model/images/missing-image.ts";
import {
  fitNodeWords,
  refusedDataWords,
  removeDataAdvice,
  waitingForDataWords,
  waitingUpdateWords,
} from "../model/obstacle.ts";
import { placeWords } from "../model/network/port-place.ts";
import { deploymentName } from "../model/spec.ts";
import type { Symptom, Help, Trouble } from "../model/trouble.ts";
import type { DeploymentView } from "../model/views.ts";
import { circleWords } from "../model/order.ts";
import { formatAge } from "./duration.ts";
import { listed } from "./broken-ways.ts";
import { jobStatusWords, workWords } from "./run-words.ts";
import { formatReason, formatSchedulingReasons } from "./event-cause.ts";

type Key = Pick<DeploymentView, "namespace" | "name">;

/** Formats a problem and its hint. `next` is empty if there is nothing to do. */
export function troubleWords(key: Key, trouble: Trouble): { readonly what: string; readonly next: string } {
  return { what: symptomWords(trouble), next: trouble.helps.map((help) => helpWords(key, help)).join("; ") };
}

/** Returns the first problem of each kind, with a count of the others. */
export function summary(
  troubles: readonly Trouble[],
  words = symptomWords,
): readonly { readonly trouble: Trouble; readonly what: string }[] {
  return [...Map.groupBy(troubles, ({ kind }) => kind).values()].flatMap(([trouble, ...alike]) => {
    const more = alike.length === 0 ? "" : `, and ${alike.length} more`;
    return trouble === undefined ? [] : { trouble, what: `${words(trouble)}${more}` };
  });
}

/**
 * Like `summary`, but lists every problem that a program reported, because those are unrelated to each other.
 */
export function details(troubles: readonly Trouble[], words = symptomWords): ReturnType<typeof summary> {
  const groups = Map.groupBy(troubles, (one) => (one.kind === "reported" ? `reported ${one.id}` : one.kind));
  return [...groups.values()].flatMap((group) => summary(group, words));
}

/** Returns key-value rows: each problem, followed by its hint. */
export function troubleFacts(key: Key, troubles: readonly Trouble[]): readonly [string, string][] {
  return details(troubles).flatMap(({ trouble, what }): [string, string][] => {
    if (trouble.needs === "time") return [["under way", what]];
    const { next } = troubleWords(key, trouble);
    return next === ""
      ? [["trouble", what]]
      : [
          ["trouble", what],
          ["next", next],
        ];
  });
}

/** Formats the error with which a wait fails, including the deployment's name. */
export function dismissalWords(key: Key, symptom: Symptom): string {
  const name = deploymentName(key);
  if (symptom.kind === "awaits") return `${name} does not begin: it ${symptomWords(symptom)}`;
  if (symptom.kind === "cannot-start")
    return `${name}/${symptom.replica} will not run as it is declared: ${symptom.message ?? "it cannot start"}`;
  if (symptom.kind !== "failed") return `${name}: ${symptomWords(symptom)}`;
  const how = symptom.exitCode === undefined ? "and nobody saw how" : `with exit code ${symptom.exitCode}`;
  return `${name}/${symptom.replica} has ended ${how}, and its restart policy does not start it again`;
}

/** Formats the one-line status. It ends with `ok` only if nothing is wrong. */
export function statusWords(
  view: Key & Pick<DeploymentView, "desired" | "running" | "job">,
  troubles: readonly Trouble[],
  nowMs = Date.now(),
  words = symptomWords,
): string {
  const [first, ...rest] = troubles;
  if (first?.kind === "no-steward")
    return `${symptomWords(first)}; last known: ${rest.length === 0 ? "well" : statusWords(view, rest, nowMs, words)}`;
  if (view.job !== undefined && first?.kind !== "deleting")
    return (
      [...briefWords(view, troubles, words), ...jobStatusWords(view.job, nowMs)].join("; ") || "no run yet"
    );
  const state = view.desired > 0 && view.running === 0 ? "completed" : "ok";
  return [...(troubles.every(isAboutVersions) ? [state] : []), ...briefWords(view, troubles, words)].join(
    "; ",
  );
}

/** Returns whether the problem concerns only the rollout, and leaves the running replicas healthy. */
function isAboutVersions(trouble: Trouble): boolean {
  return (
    trouble.kind === "paused" ||
    trouble.kind === "held" ||
    (trouble.kind === "version-failed" && trouble.isTakenBack)
  );
}

/**
 * Formats problems without hints. Problems with volumes keep their hint, because the fix is hard to guess.
 */
export function briefWords(key: Key, troubles: readonly Trouble[], words = symptomWords): readonly string[] {
  return summary(troubles, words).map(({ trouble, what }) =>
    "volumes" in trouble ? `${what}; ${troubleWords(key, trouble).next}` : what,
  );
}

/**
 * A variant for the dashboards, whose users need not know the phases. `ps` keeps the word `backoff`, because
 * scripts match it.
 */
export function plainSymptomWords(symptom: Symptom): string {
  return symptom.kind === "backoff" ? replicaWords("starts again and again", symptom) : symptomWords(symptom);
}

export function symptomWords(symptom: Symptom): string {
  switch (symptom.kind) {
    case "no-member":
      return "no member of its cohort answers";
    case "no-steward":
      return "no steward answers";
    case "deleting":
    case "changing":
      return symptom.kind;
    case "paused":
      return "updates are paused";
    case "overloaded":
      return `overloaded: the load asks for more replicas than scale.max, which is ${symptom.max}`;
    case "reported":
      return `problem: ${symptom.message}`;
    case "run-failed":
    case "run-missed":
      return `run ${symptom.number} ${symptom.result}${symptom.reason === undefined ? "" : `: ${formatReason(symptom.reason)}`}`;
    case "run-open":
      return formatOpenRun(symptom);
    case "try-failed":
      return `a try of run ${symptom.number} failed: ${formatReason(symptom.reason)}`;
    case "run-overdue":
      return workWords(symptom, symptom.nowMs);
    case "circle":
      return `never begins: ${circleWords(symptom.circle)}`;
    case "awaits":
      return formatSchedulingReasons(symptom.reasons);
    case "held":
      return `the update to ${symptom.images} ${formatSchedulingReasons(symptom.reasons)}`;
    case "no-place":
      return `not placed: ${formatSchedulingReasons(symptom.reasons)}`;
    case "no-image":
      return waitingUpdateWords([`${symptom.nodeName}: ${symptom.detail}`]);
    case "data-away":
      return `not placed: ${waitingForDataWords(symptom)}${volumeWords(symptom)}`;
    case "data-refused":
      return `not placed: ${refusedDataWords(symptom)}${volumeWords(symptom)}`;
    case "moving":
      return `moving: replica ${symptom.replica} is stopped on ${symptom.nodeName} while its data moves`;
    case "misplaced":
      if (symptom.move !== undefined)
        return `stays on ${symptom.nodeName} for its data: ${commandOf(symptom.move)}`;
      return `misplaced: replica ${symptom.replica} runs on ${symptom.nodeName}, which is ${symptom.misfit}`;
    case "cut-off":
      return `no way to its replicas on ${symptom.nodeName} from ${listed(symptom.from)}`;
    case "updating":
      return `updating: ${symptom.updated} of ${symptom.desired} replicas run what is declared`;
    case "version-failed":
      if (symptom.wasHeld === true)
        return `version ${symptom.version} was taken back before it began: ${formatReason(symptom.cause)}`;
      return `version ${symptom.version} has failed and ${symptom.isTakenBack ? "was taken back" : "is paused"}: ${formatReason(symptom.cause)}`;
    case "lost":
    case "backoff":
    case "failed":
      return replicaWords(symptom.kind, symptom);
    case "cannot-start":
      return replicaWords("cannot start", symptom);
    case "not-ready":
      return replicaWords("not ready", symptom);
    case "starting": {
      const pulls = symptom.pulls.length === 0 ? {} : { message: `pulls ${symptom.pulls.join(", ")}` };
      return replicaWords("starting", { ...pulls, ...symptom });
    }
    case "restarted":
      return replicaWords(`restarted ${formatAge(symptom.agoMs)} ago`, symptom);
    case "limited":
      return replicaWords(`at a limit ${formatAge(symptom.agoMs)} ago`, {
        ...symptom,
        message: limitWords(symptom),
      });
    case "port-taken":
      return `on ${symptom.nodeName} port ${placeWords(symptom)} leads to ${symptom.holder}`;
    case "firewall": {
      const { nodeName, chains, stopsIn, stopsOut } = symptom;
      const cut = [...(stopsIn ? ["published ports"] : []), ...(stopsOut ? ["the way out"] : [])];
      return `on ${nodeName} a firewall cuts ${cut.join(" and ")} (${chains.join(", ")})`;
    }
    case "port-nowhere":
      return `port ${placeWords(symptom)} leads nowhere: no machine that answers has this address`;
    default:
      return unreachable(symptom);
  }
}

function volumeWords({ volumes = [] }: { readonly volumes?: readonly string[] }): string {
  return volumes.length === 0 ? "" : ` (${volumes.length === 1 ? "volume" : "volumes"} ${listed(volumes)})`;
}

function replicaWords(
  word: string,
  { message, container, replica, nodeName }: Omit<Extract<Symptom, { readonly restarts: number }>, "kind">,
): string {
  const which = `${container === undefined ? "" : `${container} of `}replica ${replica} on ${nodeName}`;
  return `${word}${message === undefined ? "" : `: ${formatReason(message)}`} (${which})`;
}

export function helpWords(key: Key, help: Help): string {
  const name = deploymentName(key);
  switch (help.kind) {
    case "declare-anew":
      return "declare it anew with what is missing";
    case "declare-working":
      return "declare a version that runs";
    case "apply-again":
      return "see to what it waited for, then apply both again";
    case "follow-program":
      return help.text;
    case "make-room":
      return "add or change a machine so that it fits, or declare it otherwise";
    case "raise-max":
      return "declare it anew with a higher scale.max, or with more CPU for each replica";
    case "raise-limit":
      return `muster stats ${name} shows what it uses; declare it anew with a higher limit`;
    case "start-node":
      return `start ${help.nodeName} again`;
    case "fit-node":
      return fitNodeWords(help.nodeName);
    case "mend-awaited":
      return `see to ${help.names.join(" and ")} and apply it again; this one begins by itself then`;
    default:
      return adviceWords(name, help);
  }
}

function adviceWords(deployment: DeploymentName, advice: Advice): string {
  const command = commandOf(advice);
  const machine = ("nodeName" in advice ? advice.nodeName : undefined) ?? "that machine";
  switch (advice.kind) {
    case "read-logs":
      return `${command} shows what it wrote`;
    case "read-events":
      return `${command} shows what happened`;
    case "load-image":
      return loadImageAdvice(advice.image).next;
    case "remove-data":
      return `or ${removeDataAdvice(machine).next}`;
    case "move-data":
      return `${command} moves the data`;
    case "forget-data":
      return `or give the data up: ${command}`;
    case "list-runs":
      return `${command} lists its runs`;
    case "end-run":
      return `${command} ends it`;
    case "begin-run":
    case "restart":
      return `${command} runs it again`;
    case "resume":
      return `${command} lets updates go on`;
    case "recover":
      return `${commandOf({ kind: "show-cohort", deployment })} says who is missing; ${command} begins anew without them`;
    case "look-at-network":
      return `${command} shows how each machine stands`;
    case "run-doctor":
      return `${command} on ${machine} names the commands that allow it`;
    default:
      return command;
  }
}
