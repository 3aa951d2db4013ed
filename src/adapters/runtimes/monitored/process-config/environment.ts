/** The environment of a container's programs, as `NAME=value` lines. */
import type { ExecRequest } from "../../../../model/container/exec.ts";

/** Docker's default, for images that set no PATH. */
export const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Default TERM for attach and exec sessions, which nearly all terminals support. */
export const defaultTerminalType = "TERM=xterm-256color";

/** Returns `env` plus the `defaults` that it does not set. */
export function withDefaults(env: readonly string[], defaults: readonly string[]): string[] {
  const names = new Set(env.map(nameOf));
  return [...env, ...defaults.filter((line) => !names.has(nameOf(line)))];
}

/** Returns the environment of an exec process. `own` is the container's environment. */
export function execEnvironment(own: readonly string[], { env, terminal }: ExecRequest): string[] {
  return withDefaults(withDefaults(env, own), terminal === undefined ? [] : [defaultTerminalType]);
}

function nameOf(line: string): string {
  const end = line.indexOf("=");
  return end === -1 ? line : line.slice(0, end);
}
