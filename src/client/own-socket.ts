/** The socket of the person who runs a command, and what that person is told when it fails. */
import { accessSync, constants, lstatSync, readdirSync, type Stats } from "node:fs";
import { basename, dirname, join } from "node:path";
import { accountFault } from "../model/rights/access.ts";
import { rootCaller } from "../model/rights/caller.ts";
import { peopleDirectoryDefault, personSocket, privateName, socketEnding } from "../api/socket-names.ts";
import { isForbidden, type ReportedProblem } from "./failures.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** The usual socket for root, and for whoever can open it. For everybody else their own, where an agent serves people. */
export function socketForUser(usual: string, env: Environment): string {
  const directory = directoryOf(env);
  if (process.geteuid?.() === 0 || canOpen(usual) || !found(join(directory, privateName))) return usual;
  return ownSocket(env) ?? personSocket(directory, accountName());
}

/** A connection that fails does not say why. For a person the sockets do. */
export function withOwnSocket(problem: ReportedProblem, path: string, env: Environment): ReportedProblem {
  if (problem.code !== "unreachable") return problem;
  const own = isForbidden(path) ? ownSocket(env) : undefined;
  if (own !== undefined)
    return {
      ...problem,
      next: `your own socket is ${own}: muster finds it when no flag or variable names another`,
    };
  const root = rootSocketIn(dirname(path));
  if (root === undefined) return problem;
  const name = basename(path, socketEnding);
  const socket = found(path);
  const help =
    accountFault(name) === undefined
      ? `an operator may say: muster access add ${name} --role viewer`
      : "ask an operator for an account that can be given access";
  if (socket === undefined)
    return {
      code: "unreachable",
      message: `${name} has no access on this machine: there is no socket ${path}`,
      next: `${help}; or run this as root, such as with sudo`,
    };
  // The agent is older than this command, and the socket is younger.
  const startedMs = performance.timeOrigin;
  if (root.ctimeMs > startedMs || socket.ctimeMs < startedMs) return problem;
  return {
    code: "unreachable",
    message: `the access of ${name} has changed, and the agent has ended the connections that ${name} had`,
    next: "run the command again",
  };
}

function directoryOf(env: Environment): string {
  return env["MUSTER_PEOPLE_DIR"] || peopleDirectoryDefault;
}

/** Known by its owner. $USER only chooses among several accounts of one uid. */
function ownSocket(env: Environment): string | undefined {
  const directory = directoryOf(env);
  if (rootSocketIn(directory) === undefined) return undefined;
  const own = readdirSync(directory)
    .filter((file) => file.endsWith(socketEnding))
    .map((file) => join(directory, file))
    .filter((path) => found(path)?.uid === process.geteuid?.());
  return own.find((path) => basename(path, socketEnding) === env["USER"]) ?? own[0];
}

/** An agent that serves people has one. */
function rootSocketIn(directory: string): Stats | undefined {
  return found(personSocket(directory, rootCaller.name));
}

function found(path: string): Stats | undefined {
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

/** As the system has it: $USER may still be that of whoever changed the user. */
function accountName(): string {
  const id = Bun.which("id");
  const name = id === null ? "" : Bun.spawnSync([id, "-un"]).stdout.toString().trim();
  return basename(name || `${process.geteuid?.()}`);
}
