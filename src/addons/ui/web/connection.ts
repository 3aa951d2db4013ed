/**
 * All that the page asks of its server. Streams are WebSockets: a browser has six HTTP connections to one server
 * for all its tabs together, so the seventh tab would wait for ever.
 */
import { ProblemError, type Problem } from "../../../model/problem.ts";
import { watchSilenceMs } from "../../../model/watch.ts";
import {
  pageBytesMax,
  subprotocol,
  type Ending,
  type FleetLine,
  type LogsWanted,
  type Onlooker,
  type PageLogLine,
  type Questions,
  type ShellSize,
  type ShellWanted,
  type StreamMessage,
  type WatchMessage,
} from "../page-messages.ts";

/** The program `ui` serves the page by HTTPS alone, and takes tokens of the fleet. `muster ui --web` never does. */
export const isAtEntrance = location.protocol === "https:";

/**
 * Storage belongs to host and port; a cookie would go to every port of the host.
 * A token of the fleet outlasts any visit, so it stays with its tab: two links are two grants, and a closed tab leaves nothing.
 */
const storage = isAtEntrance ? sessionStorage : localStorage;
const tokenPlace = "muster-session";
const token = (): string => storage.getItem(tokenPlace) ?? "";
const keyInLink = (): string | undefined =>
  (isAtEntrance ? /^#(?!\/)(.+)/ : /^#key=([\w-]+)/).exec(location.hash)?.[1];

const serverGone: Problem = isAtEntrance
  ? { code: "unreachable", message: `${location.host} does not answer` }
  : {
      code: "unreachable",
      message: "muster ui --web does not answer",
      next: "start it again, and open the link that it prints",
    };

/** Whether the page is kept out for a token that it has shown. */
export const hasToken = (): boolean => token() !== "";

/** `given` is a token of the fleet, or a link with one. Resolves as `signIn` does. */
export async function showToken(given: string): Promise<Problem | undefined> {
  const bare = given.trim().replace(/^.*#(token=)?|^token=/, "");
  // Other characters cannot stand in a header, and the server says what a token looks like.
  storage.setItem(tokenPlace, bare.replaceAll(/[^\w.-]/g, "-").slice(0, 200));
  return sessionProblem();
}

/**
 * Call it first: it takes the link's key or token out of the address, and trades a key for a session.
 * Resolves with what keeps the page out, or with undefined.
 */
export async function signIn(): Promise<Problem | undefined> {
  // A link that is pasted into this tab loads nothing by itself.
  addEventListener("hashchange", () => keyInLink() !== undefined && location.reload());
  const key = keyInLink();
  if (key === undefined) return sessionProblem();
  history.replaceState(null, "", location.pathname);
  if (isAtEntrance) return showToken(key);
  try {
    storage.setItem(tokenPlace, await request<string>("/session", { key }));
    return undefined;
  } catch (error) {
    // The browser that used the link has its session still.
    return (await sessionProblem()) === undefined ? undefined : problemOf(error);
  }
}

function sessionProblem(): Promise<Problem | undefined> {
  return request("/session").then(() => undefined, problemOf);
}

/** Of what `ask` rejects with. */
export function problemOf(error: unknown): Problem {
  return error instanceof ProblemError ? error.problem : serverGone;
}

export function ask<Name extends keyof Questions>(
  name: Name,
  given: Questions[Name]["given"],
): Promise<Questions[Name]["answer"]> {
  return request(`/ask/${name}`, given);
}

async function request<Answer>(path: string, body?: object): Promise<Answer> {
  const response = await fetch(path, {
    headers: { authorization: `Bearer ${token()}` },
    ...(body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }),
  });
  if (response.ok) return response.json();
  const { problem }: { problem: Problem } = await response.json();
  throw new ProblemError(problem);
}

function connect(path: string): WebSocket {
  const scheme = isAtEntrance ? "wss" : "ws";
  const socket = new WebSocket(`${scheme}://${location.host}${path}`, [subprotocol, `bearer.${token()}`]);
  socket.binaryType = "arraybuffer";
  return socket;
}

export interface Watcher {
  /** The whole fleet, up to `synced`: forget all that came before. Comes first, and after each loss or rest. */
  onWhole(lines: readonly FleetLine[], onlooker: Onlooker): void;
  /** What has changed since; at least a `beat` each second. */
  onLines(lines: readonly FleetLine[]): void;
  /** What the page has is out of date until the next `onWhole`. May repeat. `unauthorized`: it needs a new link. */
  onLost(problem: Problem): void;
}

/** A tab that is hidden so long costs nothing until it is shown. */
const restAfterMs = 10_000;
const retryMs = 1_000;
/** The whole fleet is one message, and a slow tunnel takes its time over it. */
const firstWholeMs = 60_000;

/** Deployments, machines, the end of each history, usage and the network. Goes on until the returned function is called. */
export function watch(watcher: Watcher): () => void {
  let socket: WebSocket | undefined;
  /** For the silence of an open socket, or the pause before the next one. */
  let timer: ReturnType<typeof setTimeout> | undefined;
  let restTimer: ReturnType<typeof setTimeout> | undefined;

  function hangUp(): void {
    clearTimeout(timer);
    socket?.close();
    socket = undefined;
  }
  function lose(): void {
    hangUp();
    timer = setTimeout(open, retryMs);
  }
  function awaitNext(hasWhole: boolean): void {
    clearTimeout(timer);
    timer = setTimeout(
      () => {
        lose();
        watcher.onLost(serverGone);
      },
      hasWhole ? 2 * watchSilenceMs : firstWholeMs,
    );
  }
  function open(): void {
    hangUp();
    const own = connect("/watch");
    socket = own;
    let hasWhole = false;
    awaitNext(hasWhole);
    own.addEventListener("message", ({ data }) => {
      const message: WatchMessage = JSON.parse(data);
      awaitNext((hasWhole ||= "whole" in message));
      if ("whole" in message) watcher.onWhole(message.whole, message.onlooker);
      else if ("lost" in message) watcher.onLost(message.lost);
      else if (message.lines.length > 0) watcher.onLines(message.lines);
    });
    own.addEventListener("close", async () => {
      // A WebSocket does not tell why it was refused.
      const problem = socket === own ? await sessionProblem() : undefined;
      if (socket !== own) return;
      // A token that is taken back never counts again; another tab may bring a new session.
      if (isAtEntrance && problem?.code === "unauthorized") hangUp();
      else lose();
      watcher.onLost(problem ?? serverGone);
    });
  }
  function followVisibility(): void {
    clearTimeout(restTimer);
    if (document.hidden) restTimer = setTimeout(hangUp, restAfterMs);
    else if (socket === undefined) open();
  }

  open();
  followVisibility();
  document.addEventListener("visibilitychange", followVisibility);
  return () => {
    document.removeEventListener("visibilitychange", followVisibility);
    clearTimeout(restTimer);
    hangUp();
  };
}

export interface LogReader {
  onLines(lines: readonly PageLogLine[]): void;
  /** Once, and not after the reading was stopped. */
  onEnd(ending: Ending): void;
}

/** The lines go on through the death of the asked machine, none of them twice. The returned function stops them. */
export function followLogs(wanted: LogsWanted, reader: LogReader): () => void {
  return stream("/logs", wanted, reader).close;
}

export interface ShellUser {
  onStart?(): void;
  onOutput(bytes: Uint8Array): void;
  /** Once, and not after `close`. */
  onEnd(ending: Ending): void;
}

export interface Shell {
  write(typed: string | Uint8Array<ArrayBuffer>): void;
  resize(size: ShellSize): void;
  /** Kills the shell. */
  close(): void;
}

/** A shell in a replica, with a terminal. */
export function openShell(wanted: ShellWanted, user: ShellUser): Shell {
  const { send, close } = stream("/shell", wanted, user);
  return {
    write(typed) {
      const bytes = typeof typed === "string" ? new TextEncoder().encode(typed) : typed;
      for (let at = 0; at < bytes.length; at += pageBytesMax) send(bytes.subarray(at, at + pageBytesMax));
    },
    resize: ({ columns, rows }) => send(JSON.stringify({ columns, rows })),
    close,
  };
}

type Sendable = string | Uint8Array<ArrayBuffer>;

function stream(path: string, wanted: object, user: Partial<LogReader & ShellUser>) {
  const socket = connect(path);
  const early: Sendable[] = [JSON.stringify(wanted)];
  let isOver = false;
  function close(): void {
    isOver = true;
    socket.close();
  }
  function end(ending: Ending): void {
    if (isOver) return;
    close();
    user.onEnd?.(ending);
  }
  socket.addEventListener("open", () => early.splice(0).forEach((one) => socket.send(one)));
  socket.addEventListener("message", ({ data }) => {
    if (data instanceof ArrayBuffer) return user.onOutput?.(new Uint8Array(data));
    const message: StreamMessage = JSON.parse(data);
    if ("lines" in message) user.onLines?.(message.lines);
    else if ("started" in message) user.onStart?.();
    else end(message);
  });
  socket.addEventListener("close", async () => {
    if (!isOver) end({ problem: (await sessionProblem()) ?? cutOff });
  });
  function send(data: Sendable): void {
    if (socket.readyState === WebSocket.CONNECTING) early.push(data);
    else if (socket.readyState === WebSocket.OPEN) socket.send(data);
  }
  return { send, close };
}

const cutOff: Problem = {
  code: "unreachable",
  message: `the connection to ${isAtEntrance ? location.host : "muster ui --web"} broke off`,
  next: "open it again",
};
