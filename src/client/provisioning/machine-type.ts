/** The description of a machine that does not exist yet, and the agent flags that make a machine match it. */
import { parseLabelChange } from "../../manifest/values/labels-and-taints.ts";
import { parseCpu, parseMemory, parseDisk } from "../../manifest/values/quantity.ts";
import type { Resources } from "../../model/deployment/spec.ts";
import { labelsAndTaintsBytesMax } from "../../model/fleet/labels-and-taints.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { nodeRuntimes } from "../../model/runtimes/runtime-table.ts";

export interface MachineType {
  readonly capacity: Resources;
  readonly labels: Readonly<Record<string, string>>;
  readonly zone?: string;
  readonly architecture: string;
  readonly runtimes: readonly string[];
}

const listIn = (text = ""): readonly string[] => text.split(/[\s,]+/).filter((item) => item !== "");

/** Parses the parameters that describe a machine. An error starts with the field's name. */
export function parseMachineType(texts: Readonly<Record<string, string>>): Outcome<MachineType, string> {
  const { cpu = "", memory = "", zone, arch: architecture = "" } = texts;
  const [cpuMillis, memoryBytes] = [parseCpu(cpu), parseMemory(memory)];
  if (!cpuMillis.ok) return refused(`cpu ${cpuMillis.error}`);
  if (!memoryBytes.ok) return refused(`memory ${memoryBytes.error}`);
  if (cpuMillis.value === 0 || memoryBytes.value === 0) return refused("cpu and memory must be more than 0");
  const disk = texts["disk"] === undefined ? undefined : parseDisk(texts["disk"]);
  if (disk?.ok === false) return refused(`disk ${disk.error}`);
  const labels: Record<string, string> = {};
  for (const item of listIn(texts["labels"])) {
    const label = item.includes("=") ? parseLabelChange(item) : refused("is not of the form KEY=VALUE");
    if (!label.ok) return refused(`labels: ${JSON.stringify(item)} ${label.error}`);
    Object.assign(labels, label.value);
  }
  if (JSON.stringify(labels).length > labelsAndTaintsBytesMax)
    return refused(`labels exceed a machine's limit of ${labelsAndTaintsBytesMax} bytes`);
  if (zone !== undefined && !/^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i.test(zone))
    return refused("zone must be a name such as eu-west-1a");
  if (!["amd64", "arm64"].includes(architecture)) return refused("arch must be amd64 or arm64");
  const runtimes = listIn(texts["runtimes"]);
  if (!runtimes.every((name) => nodeRuntimes.some((known) => known === name)))
    return refused(`runtimes must be among ${nodeRuntimes.join(", ")}`);
  const capacity = {
    cpuMillis: cpuMillis.value,
    memoryBytes: memoryBytes.value,
    ...omitUndefined({ diskBytes: disk?.value }),
  };
  return ok({ capacity, labels, architecture, runtimes, ...omitUndefined({ zone }) });
}

export function flagsOfType({ capacity, labels, zone }: MachineType): readonly string[] {
  return [
    ...["--cpu", `${capacity.cpuMillis}m`, "--memory", String(capacity.memoryBytes)],
    ...(capacity.diskBytes === undefined ? [] : ["--disk", String(capacity.diskBytes)]),
    ...Object.entries(labels).flatMap(([key, value]) => ["--label", `${key}=${value}`]),
    ...(zone === undefined ? [] : ["--zone", zone]),
  ];
}
