/** The environment of a container's programs, as `NAME=value` lines. */
import type { ExecRequest } from "../../../model/container/exec.ts";

/** As Docker gives it to an image that says nothing. */
export const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Of those who join a program or execute one: what nearly every terminal of today understands. */
export const defaultTerminalType = "TERM=xterm-256color";

/** `env` and those of `defaults` whose name it does not set. */
export function withDefaults(env: readonly string[], defaults: readonly string[]): string[] {
  const names = new Set(env.map(nameOf));
  return [...env, ...defaults.filter((line) => !names.has(nameOf(line)))];
}

/** Of one more program beside the container's own, whose environment is `own`. */
export function execEnvironment(own: readonly string[], { env, terminal }: ExecRequest): string[] {
  return withDefaults(withDefaults(env, own), terminal === undefined ? [] : [defaultTerminalType]);
}

function nameOf(line: string): string {
  const end = line.indexOf("=");
  return end === -1 ? line : line.slice(0, end);
}
