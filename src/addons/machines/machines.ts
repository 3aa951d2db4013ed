/** The machines add-on, a cluster autoscaler. Documented in docs/guides/machines-on-demand.md. */
import { parseHook } from "../../client/one-off/hook.ts";
import { parseDownloadUrl, parseSha256 } from "../../client/provisioning/cloud-init.ts";
import { flagsOfType, parseMachineType } from "../../client/provisioning/machine-type.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { systemNamespace } from "../../model/permissions/caller.ts";
import type { Addon, Instance, Parameter, Values } from "../addon.ts";
import { readState, type Settings } from "./state.ts";

/** The label of every created machine. The value is the add-on's name. */
const poolLabel = "muster.machines";
const reservedFlag = /^--(name|cpu|memory|zone|label|invite|invite-file|detach|restore|show-config)(?==|$)/;
const unitMs: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000 };

function durationMs(text = ""): number {
  const [, count, unit = ""] = /^(\d+)([smh])$/.exec(text.trim().toLowerCase()) ?? [];
  return Number(count) * (unitMs[unit] ?? NaN);
}

function duration(name: string, help: string, value: string): Parameter {
  const isValid = (ms: number): boolean => ms >= 1_000 && ms <= 86_400_000;
  const expected = "expected a duration from 1s to 24h, such as 90s or 10m";
  return { name, help, default: value, fault: (text) => (isValid(durationMs(text)) ? undefined : expected) };
}

export function settingsOf(self: Instance, values: Values): Outcome<Settings, string> {
  const hook = parseHook(values["hook"] ?? "", systemNamespace);
  if (hook === undefined) return refused("hook must be the name of a deployment, such as cloud");
  if (hook.namespace !== systemNamespace || self.namespace !== systemNamespace)
    return refused(
      `the add-on and its hook must be in the namespace ${systemNamespace}: the hook receives invites, and editors can change deployments elsewhere`,
    );
  if (hook.name === self.name) return refused("the hook and the add-on need different names");
  if (self.name.length > 40) return refused("the add-on's name must have at most 40 characters");
  const type = parseMachineType({ ...values, labels: `${values["labels"] ?? ""},${poolLabel}=${self.name}` });
  if (!type.ok) return type;
  const flags = values["flags"]?.match(/\S+/g) ?? [];
  const [reserved] = flags.flatMap((word) => reservedFlag.exec(word) ?? []);
  if (reserved !== undefined) return refused(`flags cannot contain ${reserved}, which the add-on controls`);
  if ("url" in values !== "sha256" in values) return refused("url and sha256 must be set together");
  const [url, sha256] = [parseDownloadUrl(values["url"] ?? ""), parseSha256(values["sha256"] ?? "")];
  if ("url" in values && !url.ok) return refused(`url ${url.error}`);
  if ("url" in values && !sha256.ok) return refused(`sha256 ${sha256.error}`);
  return ok({
    name: self.name,
    hook,
    type: type.value,
    download: url.ok && sha256.ok ? { url: url.value, sha256: sha256.value } : undefined,
    flags: [...flagsOfType(type.value), ...flags],
    max: Number(values["max"]),
    upAfterMs: durationMs(values["up-after"]),
    downAfterMs: durationMs(values["down-after"]),
    joinTimeoutMs: durationMs(values["join-timeout"]),
  });
}

export const machines: Addon = {
  name: "machines",
  summary: "creates machines through your hook when replicas do not fit, and deletes unneeded ones",
  namespace: systemNamespace,
  parameters: [
    { name: "hook", help: "stopped deployment in muster that runs create, delete and list", required: true },
    {
      name: "max",
      help: "maximum number of created machines",
      required: true,
      fault: (text) => (/^(\d\d?|100)$/.test(text) ? undefined : "expected a whole number from 0 to 100"),
    },
    { name: "cpu", help: "cores that a new machine offers to replicas", required: true },
    { name: "memory", help: "memory that a new machine offers to replicas", required: true },
    { name: "disk", help: "disk space that replicas may reserve on a new machine" },
    { name: "labels", help: "labels of a new machine, as KEY=VALUE, comma-separated" },
    { name: "zone", help: "zone of a new machine" },
    { name: "arch", help: "CPU architecture of a new machine", default: "amd64" },
    { name: "runtimes", help: "runtimes of a new machine, comma-separated", default: "runc" },
    { name: "url", help: "URL of the muster executable; omit it if the machine's image has Muster" },
    { name: "sha256", help: "SHA-256 checksum of the file at url" },
    { name: "flags", help: "more flags for muster up, separated by spaces" },
    duration("up-after", "how long a replica waits before a machine is created", "30s"),
    duration("down-after", "how long a machine is unneeded before it is removed", "10m"),
    duration("join-timeout", "how long a new machine may take to join", "10m"),
  ],
  fault({ self, values }) {
    const settings = settingsOf(self, values);
    return settings.ok ? undefined : settings.error;
  },
  manifest: (_context, container) => ({ ...container, api: "fleet", place: { prefer: [`!${poolLabel}`] } }),
  hint: ({ self: { namespace, name } }) =>
    `muster ps -n ${namespace} shows problems of the hook, and muster logs ${namespace}/${name} shows each step.`,
  async leftovers(self, client) {
    const { state } = await readState(client, self);
    const names = state.machines.flatMap(({ name, phase }) =>
      ["deleted", "missing"].includes(phase) ? [] : name,
    );
    return names.length === 0
      ? undefined
      : `these machines still exist, and your cloud keeps charging for them: ${names.join(", ")}`;
  },
  async run(running) {
    const settings = settingsOf(running.self, running.values);
    if (!settings.ok) throw new Error(settings.error);
    await (await import("./run.ts")).runMachines(running, settings.value);
  },
};
