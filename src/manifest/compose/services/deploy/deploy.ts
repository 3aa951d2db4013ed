/** Translates `deploy` and its equivalent service keys: replica count, resources and restart policy. */
import { pidsDefault } from "../../../../model/deployment/template.ts";
import { describe } from "../../../validation/check.ts";
import type { Written } from "../../../schemas/text-schemas.ts";
import { toManifestSize } from "../../amounts.ts";
import type { Draft, DraftValue } from "../draft.ts";
import { expectMap, expectNamed, expectText } from "../../files/expect.ts";
import { setPlacement } from "./placement.ts";
import type { Report } from "../../files/report.ts";
import { memberOf, textOf, type MapTree, type TextTree, type Tree } from "../../files/tree.ts";
import { setUpdate } from "./update.ts";

const deployKeys = [
  ...["endpoint_mode", "labels", "mode", "placement", "replicas", "resources"],
  ...["restart_policy", "rollback_config", "update_config"],
];

/** The kernel's maximum number of processes, which stands for "no limit". */
const pidsUnlimited = "4194304";
export const pidsLimitNote = `without pids_limit a container is limited to ${pidsDefault} processes and threads, unlike in Docker: set pids_limit: -1 for no limit`;
/**
 * The reservation for a service that sets only a limit. In Docker a limit reserves nothing, so limits may add
 * up to more than the machine has.
 */
const reservesNothing = "0";

export function setDeploy(service: MapTree, draft: Draft, report: Report): void {
  const deploy = expectMap(memberOf(service, "deploy"), deployKeys, report);
  setUpdate(service, deploy, draft, report);
  const endpoint = expectText(memberOf(deploy, "endpoint_mode"), "a mode", report);
  if (endpoint !== undefined && endpoint.value !== "vip")
    report.refuse(
      endpoint.at,
      "a service's name always resolves to one virtual IP: remove endpoint_mode, and look up replicas.NAME for the replicas' addresses",
    );
  setPlacement(deploy, draft, report);
  setReplicas(service, deploy, draft, report);
  setScale(service, draft, report);
  setResources(service, memberOf(deploy, "resources"), draft, report);
}

export function labelsOf(service: MapTree, report: Report): ReadonlyMap<string, DraftValue> {
  const labels = new Map<string, DraftValue>();
  for (const tree of [memberOf(memberOf(service, "deploy"), "labels"), memberOf(service, "labels")])
    for (const [name, text, from] of expectNamed(tree, report))
      labels.set(name, { value: text?.value ?? "", from });
  return labels;
}

function setReplicas(service: MapTree, deploy: MapTree | undefined, draft: Draft, report: Report): void {
  const scale = expectText(memberOf(service, "scale"), "a whole number", report);
  const replicas = expectText(memberOf(deploy, "replicas"), "a whole number", report) ?? scale;
  if (replicas === undefined) return;
  if (scale !== undefined && scale.value !== replicas.value)
    report.refuse(scale.at, "scale and deploy.replicas differ: remove one of them");
  draft.set("replicas", replicas.value, replicas);
}

/** The keys of `x-muster-scale`, each with the kind of value that an error asks for. */
const scaleMembers: Readonly<Record<string, string>> = {
  min: "a whole number",
  max: "a whole number",
  cpu: "a percentage",
  idle: "a duration",
  sleep: "stop or freeze",
  wait: "a duration",
};

/**
 * Reads the autoscaling settings from `x-muster-scale`. They need an extension key, because Compose's own
 * `scale` accepts only a number.
 */
function setScale(service: MapTree, draft: Draft, report: Report): void {
  const keys = Object.keys(scaleMembers);
  const scale = expectMap(memberOf(service, "x-muster-scale"), keys, report);
  if (scale === undefined) return;
  const members = Object.entries(scaleMembers).flatMap(([key, expected]) => {
    const text = expectText(memberOf(scale, key), expected, report);
    return text === undefined ? [] : [[key, { value: text.value, from: text }] as const];
  });
  draft.set("scale", {}, scale);
  draft.setMap("scale", new Map(members));
}

export interface Restart {
  /** `never`, `on-failure` or `always`. */
  readonly policy: string;
  readonly from: Tree;
  readonly limit?: { readonly value: string; readonly from: Tree };
}

export function setRestart({ policy, from, limit }: Restart, draft: Draft): void {
  draft.set("restart", policy, from);
  if (limit !== undefined) draft.set("restartLimit", limit.value, limit.from);
}

/**
 * Returns the service's restart policy.
 *
 * Docker's default is `no`. Muster's default is `on-failure`, so that the service restarts on another node if
 * its node is lost. As in Docker, it does not run again after a successful exit.
 */
export function restartOf(service: MapTree, report: Report): Restart {
  const policy = expectMap(
    memberOf(memberOf(service, "deploy"), "restart_policy"),
    ["condition", "delay", "max_attempts", "window"],
    report,
  );
  const restart = expectText(memberOf(service, "restart"), "a policy", report);
  // `deploy.restart_policy` overrides `restart`, as in Compose and Swarm.
  const own = textOf(memberOf(policy, "condition")) === undefined ? restart : undefined;
  for (const key of ["delay", "window"]) {
    const entry = policy?.entries.get(key);
    if (entry !== undefined)
      report.note(entry.key, `${key} is ignored: containers restart with an increasing backoff`);
  }
  const text = own ?? expectText(memberOf(policy, "condition"), "a condition", report);
  const [name = "", count] = text?.value.toLowerCase().split(/:(?=\d+$)/) ?? [];
  const value = text === undefined ? (policy === undefined ? "on-failure" : "always") : restarts.get(name);
  if (value === undefined || (count !== undefined && name !== "on-failure"))
    report.refuse(
      text?.at ?? service.at,
      own === undefined
        ? "expected none, on-failure or any"
        : "expected no, always, unless-stopped or on-failure, which may have a limit such as on-failure:5",
    );
  const result = { policy: value ?? "on-failure", from: text ?? policy ?? service };
  const attempts = expectText(memberOf(policy, "max_attempts"), "a number", report);
  const limit = attempts?.value ?? count;
  // In Docker, 0 means no limit.
  if (limit === undefined || limit === "0" || value === "never") return result;
  return { ...result, limit: { value: limit, from: attempts ?? text ?? service } };
}

const restarts: ReadonlyMap<string, string> = new Map([
  ["no", "never"],
  ["false", "never"],
  ["none", "never"],
  ["always", "always"],
  ["unless-stopped", "always"],
  ["any", "always"],
  ["on-failure", "on-failure"],
]);

function setResources(service: MapTree, tree: Tree | undefined, draft: Draft, report: Report): void {
  const resources = expectMap(tree, ["limits", "reservations"], report);
  const limits = expectMap(memberOf(resources, "limits"), ["cpus", "memory", "pids"], report);
  const reservations = expectMap(
    memberOf(resources, "reservations"),
    ["cpus", "memory", "devices", "generic_resources"],
    report,
  );
  const amountField = (map: MapTree | undefined, key: string): TextTree | undefined =>
    expectText(memberOf(map, key), "an amount", report);
  const fields = new Map<string, DraftValue>();
  const add = (name: string, value: Written | undefined, from: Tree | undefined): void => {
    if (value !== undefined && from !== undefined) fields.set(name, { value, from });
  };
  const amount = (text: TextTree | undefined): string | undefined =>
    text === undefined ? undefined : sizeOf(text, report);
  /** Returns a value of `deploy.resources`, or else that of the equivalent key of the service. */
  const either = (map: MapTree | undefined, key: string, serviceKey: string): TextTree | undefined => {
    const [nested, own] = [amountField(map, key), memberOf(service, serviceKey)];
    if (nested === undefined) return amountField(service, serviceKey);
    if (own?.kind === "text" && own.value.toLowerCase() !== nested.value.toLowerCase())
      report.note(own.at, `${serviceKey} is ignored, because deploy.resources sets it too`);
    return nested;
  };
  const cpus = either(limits, "cpus", "cpus");
  add("cpu", cpus?.value, cpus);
  const reservedCpus = amountField(reservations, "cpus");
  add("cpuReservation", reservedCpus?.value ?? reservesNothing, reservedCpus ?? cpus);
  const memory = either(limits, "memory", "mem_limit");
  add("memory", amount(memory), memory);
  const reservedMemory = either(reservations, "memory", "mem_reservation");
  add(
    "memoryReservation",
    reservedMemory === undefined ? reservesNothing : amount(reservedMemory),
    reservedMemory ?? memory,
  );
  const pids = either(limits, "pids", "pids_limit");
  add("pids", pids === undefined || /^(0|-1)$/.test(pids.value) ? pidsUnlimited : pids.value, pids);
  draft.setMap("resources", fields);
  noteNoSwap(service, memory, report);
  if (pids === undefined) notePidsLimit(memberOf(memberOf(service, "ulimits"), "nproc"), report);
  const generic = reservations?.entries.get("generic_resources");
  if (generic !== undefined)
    report.refuse(generic.key, "generic resources are not counted: remove them, and request a GPU with gpus");
}

/**
 * Warns that there is no swap. Docker allows as much swap as the memory limit, unless `memswap_limit` (memory
 * plus swap) says otherwise.
 */
function noteNoSwap(service: MapTree, memory: TextTree | undefined, report: Report): void {
  const both = expectText(memberOf(service, "memswap_limit"), "an amount", report);
  const limit = toManifestSize(memory?.value ?? "0");
  if (memory === undefined || !limit.ok || limit.value === "0") {
    if (both !== undefined && limit.ok)
      report.note(both.at, "memswap_limit is ignored without a memory limit");
    return;
  }
  const total = toManifestSize(both?.value ?? "0");
  if (total.ok && total.value === limit.value) return;
  const message =
    "a container with a memory limit gets no swap, unlike in Docker: the limit must cover all of its memory";
  if (both === undefined) report.remark(memory.at, message, /^resources\.memory$/);
  else report.note(both.at, message);
}

/**
 * Warns if the `nproc` ulimit exceeds Muster's default limit on processes, which would then apply first.
 * Docker has no such default.
 */
function notePidsLimit(nproc: Tree | undefined, report: Report): void {
  const limit = Number(textOf(memberOf(nproc, "hard") ?? nproc));
  if (nproc !== undefined && (limit < 0 || limit > pidsDefault)) report.note(nproc.at, pidsLimitNote);
}

function sizeOf(text: TextTree, report: Report): string | undefined {
  const size = toManifestSize(text.value);
  if (size.ok) return size.value;
  report.refuse(text.at, `${describe(text.value)} ${size.error}`);
  return undefined;
}
