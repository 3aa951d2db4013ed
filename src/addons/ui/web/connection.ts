/**
 * The web dashboard's client for its server.
 *
 * Streams use WebSockets, because a browser allows only six HTTP connections per server across all tabs. With
 * HTTP streams, a seventh tab would wait forever.
 */
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import { watchSilenceMs } from "../../../model/watch/stream.ts";
import {
  pageBytesMax,
  subprotocol,
  type StreamEnd,
  type FleetLine,
  type LogsRequest,
  type DashboardUser,
  type PageLogLine,
  type PageRequests,
  type ShellSize,
  type ShellRequest,
  type StreamMessage,
  type WatchMessage,
} from "../page-messages.ts";

/**
 * Whether the page is served by the `ui` add-on through the ingress, as opposed to `muster ui --web`. Only
 * the add-on uses HTTPS, and only the add-on accepts tokens from `muster access add`.
 */
export const isAtIngress = location.protocol === "https:";

/**
 * The token is kept in web storage, which is scoped to host and port. A cookie would be sent to every port of
 * the host.
 *
 * A token for the `ui` add-on is long-lived, so it is stored per tab, in `sessionStorage`. Closing the tab
 * then removes the token, and two tabs can use different tokens.
 */
const storage = isAtIngress ? sessionStorage : localStorage;
const tokenStorageKey = "muster-session";
const token = (): string => storage.getItem(tokenStorageKey) ?? "";
const keyInLink = (): string | undefined =>
  (isAtIngress ? /^#(?!\/)(.+)/ : /^#key=([\w-]+)/).exec(location.hash)?.[1];

const serverGone: Problem = isAtIngress
  ? { code: "unreachable", message: `${location.host} does not respond` }
  : {
      code: "unreachable",
      message: "muster ui --web does not respond",
      next: "run muster ui --web again, and open the link that it prints",
    };

/** Returns whether a token is stored, which distinguishes a rejected token from a missing one. */
export const hasToken = (): boolean => token() !== "";

/**
 * Stores and verifies `input`, which is an access token or a link that contains one. Resolves with the reason
 * for a failure, or with undefined on success.
 */
export async function submitToken(input: string): Promise<Problem | undefined> {
  const bare = input.trim().replace(/^.*#(token=)?|^token=/, "");
  // Replace characters that are invalid in a header. The server then reports the token as malformed.
  storage.setItem(tokenStorageKey, bare.replaceAll(/[^\w.-]/g, "-").slice(0, 200));
  return sessionProblem();
}

/**
 * Signs in. Must be called before any other request. Removes the login link's key or token from the URL, and
 * exchanges a key for a session. Resolves with the reason for a failure, or with undefined on success.
 */
export async function signIn(): Promise<Problem | undefined> {
  // Pasting a link into this tab only changes the fragment, so reload explicitly.
  addEventListener("hashchange", () => keyInLink() !== undefined && location.reload());
  const key = keyInLink();
  if (key === undefined) return sessionProblem();
  history.replaceState(null, "", location.pathname);
  if (isAtIngress) return submitToken(key);
  try {
    storage.setItem(tokenStorageKey, await request<string>("/session", { key }));
    return undefined;
  } catch (error) {
    // A login link works only once. If this browser has already used the link, the existing session may still
    // be valid.
    return (await sessionProblem()) === undefined ? undefined : problemOf(error);
  }
}

function sessionProblem(): Promise<Problem | undefined> {
  return request("/session").then(() => undefined, problemOf);
}

/** Converts a rejection of `callServer` to a problem. */
export function problemOf(error: unknown): Problem {
  return error instanceof ProblemError ? error.problem : serverGone;
}

export function callServer<Name extends keyof PageRequests>(
  name: Name,
  input: PageRequests[Name]["given"],
): Promise<PageRequests[Name]["answer"]> {
  return request(`/ask/${name}`, input);
}

async function request<Result>(path: string, body?: object): Promise<Result> {
  const response = await fetch(path, {
    headers: { authorization: `Bearer ${token()}` },
    ...(body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }),
  });
  if (response.ok) return response.json();
  const { problem }: { problem: Problem } = await response.json();
  throw new ProblemError(problem);
}

function connect(path: string): WebSocket {
  const scheme = isAtIngress ? "wss" : "ws";
  const socket = new WebSocket(`${scheme}://${location.host}${path}`, [subprotocol, `bearer.${token()}`]);
  socket.binaryType = "arraybuffer";
  return socket;
}

export interface Watcher {
  /**
   * Receives a full snapshot, which replaces all earlier state. Called first, and again after each reconnect.
   */
  onSnapshot(lines: readonly FleetLine[], onlooker: DashboardUser): void;
  /** Receives the changes since the snapshot, with at least one `beat` per second. */
  onLines(lines: readonly FleetLine[]): void;
  /**
   * Called when the connection is lost, possibly repeatedly. The page's state is stale until the next
   * `onSnapshot`. The code `unauthorized` means that the user needs a new login link or token.
   */
  onLost(problem: Problem): void;
}

/** A tab that is hidden for this long disconnects until it is shown again. */
const hiddenTimeoutMs = 10_000;
const retryMs = 1_000;
/** Timeout for the snapshot. The snapshot is a single message, which can take a while over a slow tunnel. */
const snapshotTimeoutMs = 60_000;

/**
 * Watches deployments, nodes, recent history, usage and the network. Returns a function that stops the watch.
 */
export function watch(watcher: Watcher): () => void {
  let socket: WebSocket | undefined;
  /** Either the idle timeout of the open socket, or the delay before reconnecting. */
  let timer: ReturnType<typeof setTimeout> | undefined;
  let hiddenTimer: ReturnType<typeof setTimeout> | undefined;

  function disconnect(): void {
    clearTimeout(timer);
    socket?.close();
    socket = undefined;
  }
  function reconnectLater(): void {
    disconnect();
    timer = setTimeout(open, retryMs);
  }
  function awaitNext(hasSnapshot: boolean): void {
    clearTimeout(timer);
    timer = setTimeout(
      () => {
        reconnectLater();
        watcher.onLost(serverGone);
      },
      hasSnapshot ? 2 * watchSilenceMs : snapshotTimeoutMs,
    );
  }
  function open(): void {
    disconnect();
    const own = connect("/watch");
    socket = own;
    let hasSnapshot = false;
    awaitNext(hasSnapshot);
    own.addEventListener("message", ({ data }) => {
      const message: WatchMessage = JSON.parse(data);
      awaitNext((hasSnapshot ||= "whole" in message));
      if ("whole" in message) watcher.onSnapshot(message.whole, message.onlooker);
      else if ("lost" in message) watcher.onLost(message.lost);
      else if (message.lines.length > 0) watcher.onLines(message.lines);
    });
    own.addEventListener("close", async () => {
      // A WebSocket does not expose why it was rejected, so get the reason with a plain HTTP request.
      const problem = socket === own ? await sessionProblem() : undefined;
      if (socket !== own) return;
      // With the `ui` add-on, do not retry a rejected access token, because the token never becomes valid
      // again. With `muster ui --web`, keep retrying: tabs share their session, and another tab may sign in.
      if (isAtIngress && problem?.code === "unauthorized") disconnect();
      else reconnectLater();
      watcher.onLost(problem ?? serverGone);
    });
  }
  function followVisibility(): void {
    clearTimeout(hiddenTimer);
    if (document.hidden) hiddenTimer = setTimeout(disconnect, hiddenTimeoutMs);
    else if (socket === undefined) open();
  }

  open();
  followVisibility();
  document.addEventListener("visibilitychange", followVisibility);
  return () => {
    document.removeEventListener("visibilitychange", followVisibility);
    clearTimeout(hiddenTimer);
    disconnect();
  };
}

export interface LogReader {
  onLines(lines: readonly PageLogLine[]): void;
  /** Called once, and never after the stream was stopped. */
  onEnd(ending: StreamEnd): void;
}

/**
 * Follows a log. The stream survives the death of the connected node, without duplicate lines. Returns a
 * function that stops the stream.
 */
export function followLogs(wanted: LogsRequest, reader: LogReader): () => void {
  return stream("/logs", wanted, reader).close;
}

export interface ShellUser {
  onStart?(): void;
  onOutput(bytes: Uint8Array): void;
  /** Called once, and never after `close`. */
  onEnd(ending: StreamEnd): void;
}

export interface Shell {
  write(typed: string | Uint8Array<ArrayBuffer>): void;
  resize(size: ShellSize): void;
  /** Kills the shell. */
  close(): void;
}

/** Opens a shell with a terminal in a replica. */
export function openShell(wanted: ShellRequest, user: ShellUser): Shell {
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
  function end(ending: StreamEnd): void {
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
    if (!isOver) end({ problem: (await sessionProblem()) ?? connectionLost });
  });
  function send(data: Sendable): void {
    if (socket.readyState === WebSocket.CONNECTING) early.push(data);
    else if (socket.readyState === WebSocket.OPEN) socket.send(data);
  }
  return { send, close };
}

const connectionLost: Problem = {
  code: "unreachable",
  message: `the connection to ${isAtIngress ? location.host : "muster ui --web"} was lost`,
  next: "open the log or shell again",
};
