/** The kernel sends no signal for a parent that died before setpriv ran (prctl(2)), so the child checks. */
const parentCheck = `[ "$PPID" = "$1" ] && shift && export LC_ALL=C && exec "$@"`;

/** Returns a command that dies with the agent, so that it cannot interfere with the next agent's retry. */
export function toolCommand(...argv: readonly string[]): readonly string[] {
  return ["setpriv", "--pdeathsig", "KILL", "sh", "-c", parentCheck, "sh", String(process.pid), ...argv];
}
