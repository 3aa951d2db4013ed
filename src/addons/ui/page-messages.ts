/** What the page and its server say to each other. Both are of one build, so this is no API and has no versions. */
import type { HistoryEvent } from "../../model/event.ts";
import type { PastUsageView } from "../../model/usage/past-usage.ts";
import type { Problem } from "../../model/problem.ts";
import type { SelfView } from "../../model/rights/caller.ts";
import type { WatchLine } from "../../model/watch.ts";
import type { Aims } from "./aims.ts";
import type { EntranceLine, NetworkLine } from "./picture/picture.ts";

export interface Named {
  readonly namespace: string;
  readonly name: string;
}

/** All that the page may ask, each by `POST /ask/NAME`. server/questions.ts carries them out. */
export interface Questions {
  /** All of a deployment's history that is kept; the watch has only its end. */
  readonly history: { readonly given: Named; readonly answer: readonly HistoryEvent[] };
  /** An hour of the deployment's containers; `pastSeries` sums them. */
  readonly past: { readonly given: Named; readonly answer: PastUsageView };
  readonly scale: { readonly given: Named & { readonly replicas: number }; readonly answer: Notes };
  /** All replicas one after the other, or the containers of one. */
  readonly restart: { readonly given: Named & { readonly replica?: number }; readonly answer: Notes };
}

/** What the fleet says beside a change that it has taken. */
type Notes = readonly string[];

/** Who looks, and which machine answers. */
export interface Onlooker extends SelfView {
  /** False for a viewer, and with `--read-only`: no scaling, restart or shell. */
  readonly mayChange: boolean;
  readonly aims: Aims;
}

/** What a `Picture` takes. */
export type FleetLine = WatchLine | NetworkLine | EntranceLine;

/** On the WebSocket `/watch`. */
export type WatchMessage =
  /** The whole fleet up to `synced`: it replaces all that the page had. */
  | { readonly whole: readonly FleetLine[]; readonly onlooker: Onlooker }
  | { readonly lines: readonly FleetLine[] }
  /** No agent answers. Only this comes, each second, until the next `whole`. */
  | { readonly lost: Problem };

/** The first message on the WebSocket `/logs`. */
export interface LogsWanted extends Named {
  /** Absent: all. */
  readonly replica?: number;
  /** Absent: the first. */
  readonly container?: string;
  readonly tail: number;
  /** The run that failed last, in place of following. */
  readonly previous?: boolean;
}

export interface PageLogLine {
  readonly replica: number;
  readonly stream: "stdout" | "stderr";
  readonly atMs: number;
  /** As the program wrote it, with its control characters. */
  readonly text: string;
}

export interface ShellSize {
  readonly columns: number;
  readonly rows: number;
}

/** The first message on the WebSocket `/shell`. Later ones are sizes, or binary for what is typed. */
export interface ShellWanted extends Named, ShellSize {
  /** Absent: one that runs. */
  readonly replica?: number;
  readonly container?: string;
}

/** The last message of logs and of a shell. `exitCode` is a shell's. */
export type Ending = { readonly problem: Problem } | { readonly ended: true; readonly exitCode?: number };

/** The text messages of `/logs` and `/shell`. The output of a shell is binary. */
export type StreamMessage = { readonly lines: readonly PageLogLine[] } | { readonly started: true } | Ending;

/** A WebSocket carries no headers: the page offers this subprotocol, and `bearer.TOKEN` beside it. */
export const subprotocol = "muster";

/** Of a request's body, and of a message from the page. */
export const pageBytesMax = 64 * 1024;
