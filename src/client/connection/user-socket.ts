/** Finds the current user's API socket, and explains failures to connect to it. */
import { accessSync, constants, lstatSync, readdirSync, type Stats } from "node:fs";
import { basename, dirname, join } from "node:path";
import { accountNameError } from "../../model/permissions/access.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { usersDirectoryDefault, userSocket, privateName, socketEnding } from "../../api/socket-names.ts";
import { isForbidden, type ReportedProblem } from "../failures.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Returns the default socket for root and for any user who can open it. Other users get their own socket, if
 * the agent serves per-user sockets.
 */
export function socketForUser(defaultSocket: string, env: Environment): string {
  const directory = directoryOf(env);
  if (process.geteuid?.() === 0 || canOpen(defaultSocket) || !lstatIfExists(join(directory, privateName)))
    return defaultSocket;
  return ownSocket(env) ?? userSocket(directory, accountName());
}

/**
 * Improves the message and hint of an `unreachable` problem by inspecting the per-user sockets, because the
 * connection error gives no reason.
 */
export function withOwnSocket(problem: ReportedProblem, path: string, env: Environment): ReportedProblem {
  if (problem.code !== "unreachable") return problem;
  const own = isForbidden(path) ? ownSocket(env) : undefined;
  if (own !== undefined)
    return {
      ...problem,
      next: `your own socket is ${own}: muster uses it unless a flag or variable selects another`,
    };
  const root = rootSocketIn(dirname(path));
  if (root === undefined) return problem;
  const name = basename(path, socketEnding);
  const socket = lstatIfExists(path);
  const help =
    accountNameError(name) === undefined
      ? `an operator can run: muster access add ${name} --role viewer -n NAMESPACE`
      : "ask an operator for an account that can be given access";
  if (socket === undefined)
    return {
      code: "unreachable",
      message: `${name} has no access on this machine: there is no socket ${path}`,
      next: `${help}; or run this as root, such as with sudo`,
    };
  // The agent recreates a user's socket when the user's access changes. Detect such a change: root's socket
  // is older than this process, so the agent has not restarted, but the user's socket is newer.
  const startedMs = performance.timeOrigin;
  if (root.ctimeMs > startedMs || socket.ctimeMs < startedMs) return problem;
  return {
    code: "unreachable",
    message: `the access of ${name} has changed, so the agent closed that user's connections`,
    next: "run the command again",
  };
}

function directoryOf(env: Environment): string {
  return env["MUSTER_PEOPLE_DIR"] || usersDirectoryDefault;
}

/** Finds the user's socket by its owner's uid. $USER only breaks ties between accounts that share a uid. */
function ownSocket(env: Environment): string | undefined {
  const directory = directoryOf(env);
  if (rootSocketIn(directory) === undefined) return undefined;
  const own = readdirSync(directory)
    .filter((file) => file.endsWith(socketEnding))
    .map((file) => join(directory, file))
    .filter((path) => lstatIfExists(path)?.uid === process.geteuid?.());
  return own.find((path) => basename(path, socketEnding) === env["USER"]) ?? own[0];
}

/** Returns the stats of root's socket, which exists whenever the agent serves per-user sockets. */
function rootSocketIn(directory: string): Stats | undefined {
  return lstatIfExists(userSocket(directory, rootCaller.name));
}

function lstatIfExists(path: string): Stats | undefined {
  try {
    return lstatSync(path);
  } catch {
    return undefined;
  }
}

function canOpen(path: string): boolean {
  try {
    accessSync(path, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns the account name from the system, because $USER may be stale after a change of user. */
function accountName(): string {
  const id = Bun.which("id");
  const name = id === null ? "" : Bun.spawnSync([id, "-un"]).stdout.toString().trim();
  return basename(name || `${process.geteuid?.()}`);
}
