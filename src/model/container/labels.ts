/** The labels that say which replica a runtime container belongs to. The labels stay with its archived log. */
import type { PromiseTerms } from "../cohort/promise.ts";
import { systemNamespace } from "../permissions/caller.ts";
import type { PromiseId } from "../ids.ts";

export const promiseLabel = "muster.promise";
export const deploymentLabel = "muster.deployment";
export const replicaLabel = "muster.replica";
export const containerLabel = "muster.container";
const templateLabel = "muster.template";
const epochLabel = "muster.epoch";
const mainLabel = "muster.main";
const runLabel = "muster.run";
/** `input` for a one-off run of another deployment that reads stdin, and `plain` for any other one-off run. */
const oneOffLabel = "muster.one-off";
/** The template label with the kind of the Kubernetes workload. Template hashes depend on its name. */
export const kubernetesKindLabel = "kubernetes.kind";

export interface LogOwner {
  readonly namespace: string;
  /** The deployment's name. */
  readonly name: string;
  readonly replica: number;
  /** The container's name in the template. */
  readonly container: string;
  readonly promise: PromiseId;
  /** True for the template's first container, and for every container without the labels of `logLabels`. */
  readonly isMain: boolean;
  readonly isOneOff: boolean;
  /** This field and the following ones are undefined for a container without the labels of `logLabels`. */
  readonly templateHash: string | undefined;
  readonly epoch: number | undefined;
  /** For jobs: the run's number. */
  readonly run: number | undefined;
}

/** Returns the labels that only the reader of an archived log needs. */
export function logLabels(terms: PromiseTerms, container: string): Readonly<Record<string, string>> {
  const { oneOff, containers } = terms.template;
  const hasInput = oneOff?.from !== undefined && containers.some(({ stdin }) => stdin === true);
  return {
    [templateLabel]: terms.templateHash,
    [epochLabel]: String(terms.epoch),
    [mainLabel]: String(containers[0]?.name === container),
    ...(terms.run === undefined ? {} : { [runLabel]: String(terms.run.number) }),
    ...(oneOff === undefined ? {} : { [oneOffLabel]: hasInput ? "input" : "plain" }),
  };
}

/** Parses a container's labels. Returns undefined if the container's log must not be archived. */
export function logOwnerOf(labels: Readonly<Record<string, string>>): LogOwner | undefined {
  const [, namespace, name] = /^([^/]+)\/(.+)$/.exec(labels[deploymentLabel] ?? "") ?? [];
  const { [promiseLabel]: promise, [containerLabel]: container, [templateLabel]: templateHash } = labels;
  const [replica, epoch, run] = [replicaLabel, epochLabel, runLabel].map((label) =>
    /^\d+$/.test(labels[label] ?? "") ? Number(labels[label]) : undefined,
  );
  if (namespace === undefined || name === undefined || replica === undefined) return undefined;
  if (promise === undefined || container === undefined) return undefined;
  // An add-on passes invites to its hook on stdin, and the hook may print them.
  const mayBeHook = labels[oneOffLabel] === "input" || templateHash === undefined;
  if (namespace === systemNamespace && mayBeHook) return undefined;
  const [isMain, isOneOff] = [labels[mainLabel] !== "false", oneOffLabel in labels];
  return { namespace, name, replica, container, promise, isMain, isOneOff, templateHash, epoch, run };
}
