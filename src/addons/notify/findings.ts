/** How each machine and deployment stands, in the words of the views. Pure. */
import { details, plainSymptomWords, troubleWords } from "../../format/trouble-words.ts";
import { counted } from "../../format/counting.ts";
import { shortId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { isDeath } from "../../format/story/causes.ts";
import { episodesOf } from "../../format/story/episodes.ts";
import { troublesOfWatched, type Trouble } from "../../model/trouble.ts";
import type { NodeView } from "../../model/views.ts";
import type { Picture } from "./picture.ts";

export interface Finding {
  readonly about: "machine" | "deployment";
  readonly name: string;
  /** `unsettled`: work is under way, which says neither. */
  readonly state: "well" | "unsettled" | "unwell";
  /** What is wrong, so coarsely that the phases of a crash loop are one mark. A new mark is news. */
  readonly marks: readonly string[];
  /** It has happened, and is news even when it is over before it is told. */
  readonly isIncident: boolean;
  readonly headline: string;
  readonly details: readonly string[];
  /** The deployments that a machine's death has hit. */
  readonly hit?: readonly DeploymentName[];
}

/** A replica that has ended once or twice, and runs again, asks for nobody. */
const restartsTold = 3;

/** Begins the mark of a problem that a program reports. */
export const reportedMark = "reported ";

/** By subject. `sinceMs` says of a machine from when its deaths are news. */
export function findingsOf(
  picture: Picture,
  nowMs: number,
  sinceMs: (subject: string) => number,
): ReadonlyMap<string, Finding> {
  const found = new Map<string, Finding>();
  const others = [...picture.deployments.values()];
  for (const name of new Set([...picture.deployments.keys(), ...(picture.unsure ?? [])])) {
    const view = picture.deployments.get(name);
    if (view?.outline.isOneOff === true) continue;
    const source = picture.unsure?.has(name) === true ? "member" : "steward";
    const troubles: readonly Trouble[] =
      view === undefined
        ? [{ kind: "no-member", needs: "attention", helps: [{ kind: "recover", deployment: name }] }]
        : troublesOfWatched(view, source, { nowMs, others });
    found.set(name, ofDeployment(name, troubles));
  }
  const deaths = [...picture.histories.values()].flatMap((history) => history.filter(isDeath));
  const byNode = Map.groupBy(deaths, ({ node }) => node);
  for (const machine of picture.machines.values()) {
    const news = (byNode.get(machine.id) ?? []).filter(({ atMs }) => atMs > sinceMs(machine.id));
    found.set(machine.id, ofMachine(machine, [...new Set(news.map(({ deployment }) => deployment))]));
  }
  return found;
}

function ofDeployment(deployment: DeploymentName, all: readonly Trouble[]): Finding {
  const troubles = all.filter((one) => !(one.kind === "paused" && one.needs === "attention"));
  const grave = troubles.filter(
    (one) => one.needs !== "time" && !(one.kind === "restarted" && one.restarts < restartsTold),
  );
  const plain = { about: "deployment", name: deployment, marks: [], isIncident: false, details: [] } as const;
  const [first, ...rest] = details(grave, plainSymptomWords);
  if (first === undefined)
    return {
      ...plain,
      state: troubles.length > 0 ? "unsettled" : "well",
      headline: `${deployment} is well again`,
    };
  const [namespace = "", name = ""] = deployment.split("/");
  const adviceFor = (trouble: Trouble): string[] => {
    const { next } = troubleWords({ namespace, name }, trouble);
    return next === "" ? [] : [`next: ${next}`];
  };
  return {
    ...plain,
    state: "unwell",
    marks: [...new Set(grave.map(markOf))],
    isIncident: grave.some(({ kind }) => ["run-failed", "run-missed", "version-failed"].includes(kind)),
    headline: `${deployment}: ${first.what}`,
    details: [
      ...adviceFor(first.trouble),
      ...rest.flatMap(({ what, trouble }) => [what, ...adviceFor(trouble)]),
    ],
  };
}

function markOf(trouble: Trouble): string {
  if (trouble.kind === "run-failed" || trouble.kind === "run-missed") return `run ${trouble.number}`;
  if (trouble.kind === "reported") return `${reportedMark}${trouble.id}`;
  if (trouble.kind === "version-failed") return `version ${trouble.version}`;
  return trouble.needs;
}

export const death = { state: "unwell", marks: ["dead"], isIncident: true } as const;

function ofMachine({ name, status, condition }: NodeView, hit: readonly DeploymentName[]): Finding {
  const plain = { about: "machine", name, marks: [], isIncident: false, details: [], hit } as const;
  if (status === "dead") {
    const headline =
      condition === "lost" ? `${name} counts as lost: its disk takes no writes` : `${name} died`;
    return { ...plain, ...death, headline };
  }
  const headline = status === "left" ? `${name} has left the fleet` : `${name} is back`;
  return { ...plain, state: status === "suspect" ? "unsettled" : "well", headline };
}

/** What became of the replicas of a dead machine: `n2 died: 1 replica moved to n1`, with the deployments of which that is so. */
export function fatesOf(picture: Picture, node: NodeId, hit: readonly DeploymentName[]): readonly string[] {
  const names = (id: NodeId): string => picture.machines.get(id)?.name ?? shortId(id);
  const fates = hit.toSorted().flatMap((deployment) => {
    const episode = episodesOf(picture.histories.get(deployment) ?? [], names).findLast(
      ({ kind, headline }) => kind === "death" && headline.split(/[ ,]/).includes(names(node)),
    );
    return episode === undefined ? [] : { deployment, fate: episode.headline.replace(/^.*? died: /, "") };
  });
  return [...Map.groupBy(fates, ({ fate }) => fate)].map(([fate, alike]) => {
    const named = alike.slice(0, 8).map(({ deployment }) => deployment);
    const more = alike.length > named.length ? ` and ${counted(alike.length - named.length, "other")}` : "";
    return `${named.join(", ")}${more}: ${alike.length > 1 ? "of each, " : ""}${fate}`;
  });
}
