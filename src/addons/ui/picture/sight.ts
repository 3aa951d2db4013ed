/** A picture made fit to be drawn: the terminal and the page show the same rows in the same words. All texts are harmless. */
import { formatAge } from "../../../format/duration.ts";
import { counted, joined } from "../../../format/counting.ts";
import type { NodeId } from "../../../model/ids.ts";
import { deploymentName, type Resources } from "../../../model/spec.ts";
import { harmless } from "../../../model/unseen.ts";
import type { NodeView } from "../../../model/views.ts";
import { byName, deploymentRow, type DeploymentRow, type ReplicaRow, type Use } from "./deployment-row.ts";
import { entranceSight, withEntrance, type EntranceSight } from "./entrance-sight.ts";
import type { Picture } from "./picture.ts";

export interface Sight {
  readonly isSynced: boolean;
  /** The name of the machine that answers. */
  readonly answering: string | undefined;
  /** By that machine's clock. */
  readonly nowMs: number;
  /** `Three of seven deployments need you.` */
  readonly headline: string;
  /** `11 replicas run on 2 machines` */
  readonly runWords: string;
  /** `n3 does not answer`; empty while all do. */
  readonly awayWords: string;
  /** Those that need somebody first, each part by label. */
  readonly rows: readonly DeploymentRow[];
  /** How many of the first rows need somebody. */
  readonly needing: number;
  /** By name, without those that have left. */
  readonly machines: readonly MachineRow[];
  /** Of all deployments; broken and late ones first. */
  readonly promises: readonly ReplicaRow[];
  /** Undefined: neither the entrance nor a name is in sight. */
  readonly entrance: EntranceSight | undefined;
}

/** `cpuMillis` and `memoryBytes` are what the whole machine uses. */
export interface MachineRow extends Use {
  readonly id: NodeId;
  readonly name: string;
  readonly is: NodeView;
  readonly isAway: boolean;
  /** `alive`, `suspect`, `dead`, `leaving`, `stalled`, `lost`. */
  readonly status: string;
  /** `last heard 3m ago`, or empty. */
  readonly note: string;
  readonly zone: string;
  readonly version: string;
  readonly labels: readonly string[];
  readonly capacity: Resources;
  readonly promised: Resources;
  /** From 0 to 1, for bars. */
  readonly cpuShare: Share;
  readonly memoryShare: Share;
  /** Of the deployments in sight: replicas that are not lost, cohorts that it votes in, and those that it leads. */
  readonly replicas: number;
  readonly votes: number;
  readonly leads: number;
}

export interface Share {
  readonly used: number | undefined;
  readonly promised: number;
}

/** `ownNowMs` is the reader's clock, which counts only until the first beat: a laptop's may be wrong. */
export function sightOf(picture: Picture, ownNowMs: number): Sight {
  const { isSynced, answering } = picture;
  const network = picture.needsNetwork ? picture.network : undefined;
  const nowMs = picture.beatMs ?? ownNowMs;
  const nodes = [...picture.nodes.values()]
    .filter(({ status }) => status !== "left")
    .toSorted((a, b) => byName(a.name, b.name));
  const others = [...picture.deployments.values()].filter(({ awaits }) => awaits !== undefined);
  const rates = Map.groupBy(picture.rates?.containers ?? [], (one) => deploymentName(one));
  const plain = [...new Set([...picture.deployments.keys(), ...picture.unsure])]
    .filter((name) => picture.deployments.get(name)?.status !== "deleted")
    .map((name) =>
      deploymentRow(name, { picture, machines: nodes, nowMs, network, others, rates: rates.get(name) ?? [] }),
    );
  const entrance = entranceSight(picture, nowMs);
  const rows = withEntrance(plain, entrance).toSorted(
    (a, b) => Number(b.needsYou) - Number(a.needsYou) || byName(a.label, b.label),
  );
  const machines = nodes.map((node, at) => machineRow(node, at, rows, picture, nowMs));
  const promises = rows.flatMap(({ replicas }) => replicas);
  const running = promises.filter(({ mark }) => mark === "runs");
  const hosts = new Set(running.map(({ node }) => node)).size;
  const away = machines.filter(({ isAway }) => isAway).map(({ name }) => name);
  const awayWords =
    away.length === 0 ? "" : `${joined(away)} ${away.length === 1 ? "does" : "do"} not answer`;
  return {
    isSynced,
    answering: answering === undefined ? undefined : harmless(answering),
    nowMs,
    headline: isSynced ? headlineOf(rows, awayWords) : "Asking the fleet…",
    runWords:
      running.length === 0
        ? `No replica runs on ${counted(machines.length, "machine")}`
        : `${counted(running.length, "replica")} ${running.length === 1 ? "runs" : "run"} on ${counted(hosts, "machine")}`,
    awayWords,
    rows,
    needing: rows.filter(({ needsYou }) => needsYou).length,
    machines,
    promises: ["broken", "late", "kept"].flatMap((word) => promises.filter((one) => one.assessment === word)),
    entrance,
  };
}

const numerals = ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

function headlineOf(rows: readonly DeploymentRow[], awayWords: string): string {
  const needing = rows.filter(({ needsYou }) => needsYou).length;
  const busy = rows.filter(({ needs }) => needs === "time").length;
  if (needing > 0) {
    const numeral = (count: number): string =>
      (rows.length > numerals.length ? undefined : numerals[count - 1]) ?? `${count}`;
    const who =
      rows.length === 1 ? "one deployment" : `${numeral(needing)} of ${numeral(rows.length)} deployments`;
    return `${who.charAt(0).toUpperCase()}${who.slice(1)} ${needing === 1 ? "needs" : "need"} you.`;
  }
  const changing = `${counted(busy, "deployment")} ${busy === 1 ? "is" : "are"} changing`;
  if (awayWords !== "")
    return rows.length === 0 ? `${awayWords}.` : `${awayWords}; ${busy > 0 ? changing : "everything runs"}.`;
  if (rows.length === 0) return "Nothing is deployed yet.";
  return busy > 0 ? `All is well; ${changing}.` : "All is well.";
}

function machineRow(
  is: NodeView,
  at: number,
  rows: readonly DeploymentRow[],
  picture: Picture,
  nowMs: number,
): MachineRow {
  const { id, name, status, capacity, free, heardMs } = is;
  const isAway = status !== "alive";
  const rate = status === "dead" ? undefined : picture.rates?.nodes.find(({ node }) => node === name);
  const cpuMillis = picture.measured.has(name) ? rate?.cpuMillis : undefined;
  const promised = {
    cpuMillis: Math.max(0, capacity.cpuMillis - free.cpuMillis),
    memoryBytes: Math.max(0, capacity.memoryBytes - free.memoryBytes),
  };
  const cells = rows.filter((row) => row.cells[at]?.words !== "").flatMap((row) => row.cells[at] ?? []);
  return {
    id,
    name: harmless(name),
    is,
    isAway,
    status: harmless(is.condition ?? status),
    note: status === "dead" && heardMs !== undefined ? `last heard ${formatAge(nowMs - heardMs)} ago` : "",
    zone: harmless(is.zone ?? ""),
    version: harmless(is.version),
    labels: Object.entries(is.labels).map((pair) => pair.map(harmless).join("=")),
    capacity,
    promised,
    cpuMillis,
    memoryBytes: rate?.memoryBytes,
    cpuShare: {
      used: rate === undefined || cpuMillis === undefined ? undefined : part(cpuMillis, rate.cpuCount * 1000),
      promised: part(promised.cpuMillis, capacity.cpuMillis),
    },
    memoryShare: {
      used: rate === undefined ? undefined : part(rate.memoryBytes, rate.memoryTotalBytes),
      promised: part(promised.memoryBytes, capacity.memoryBytes),
    },
    replicas: cells.flatMap(({ replicas }) => replicas).filter((one) => one.assessment !== "broken").length,
    votes: cells.filter(({ votes }) => votes).length,
    leads: cells.filter(({ leads }) => leads).length,
  };
}

function part(amount: number, whole: number): number {
  return whole > 0 ? Math.min(1, amount / whole) : 0;
}
