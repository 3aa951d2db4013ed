/** The command line and environment with which the agent starts the runner in a container. */
import { posix } from "node:path";

export interface RunnerSettings {
  /** The command line that starts the runner inside the container. */
  readonly command: readonly string[];
  readonly ports: readonly number[];
  readonly stopSignal: number;
  /** The container's memory limit, or 0. */
  readonly memoryBytes: number;
}

/** Keeps variables of the image and the spec, such as BUN_OPTIONS and LD_PRELOAD, from affecting the runner. */
const prefix = "WASI_";

export function withPrefix(env: readonly string[]): readonly string[] {
  return env.map((line) => `${prefix}${line}`);
}

/** Returns the program's variables, given the runner's. The OCI adapter sets the defaults of HOME and TERM. */
export function programEnvironment(own: NodeJS.ProcessEnv, directory: string): Record<string, string> {
  const entries = Object.entries(own).map(([name, value = ""]) => [name, value] as const);
  return Object.fromEntries([
    ["PWD", directory],
    ...entries.filter(([name]) => name === "HOME" || name === "TERM"),
    ...entries.flatMap(([name, value]) =>
      name.startsWith(prefix) ? [[name.slice(prefix.length), value]] : [],
    ),
  ]);
}

/** Returns the paths at which a command is looked up: the working directory, and for a bare name also PATH. */
export function candidatePaths(command: string, directory: string, path = ""): readonly string[] {
  const folders = command.includes("/") ? [""] : ["", ...path.split(":")];
  return folders.map((folder) => posix.resolve("/", directory, folder, command));
}
