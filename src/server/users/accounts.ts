/**
 * Looks up system accounts as a login would: getent(1) queries every source in nsswitch.conf, including LDAP.
 * The lookup runs in a child process, because an LDAP server can be slow and the agent is single-threaded.
 */
import { runProgram } from "../../linux/run-program.ts";

/** Returns the uid of each name that has an account. Rejects if the lookup fails. */
export type LookUpAccounts = (names: readonly string[]) => Promise<ReadonlyMap<string, number>>;

const timeoutMs = 10_000;
const outputBytesMax = 1024 * 1024;
/** Exit code of getent(1) when some keys were not found. The other keys are still printed. */
const notFound = 2;

export const lookUpAccounts: LookUpAccounts = async (names) => {
  const end = await runProgram(["getent", "passwd", "--", ...names], { timeoutMs, outputBytesMax });
  if (end.exitCode !== 0 && end.exitCode !== notFound)
    throw new Error(end.isKilled ? "getent timed out" : `getent exited with ${end.exitCode}`);
  return accountsIn(end.stdout, names);
};

/**
 * Parses passwd lines, and keeps only the lines whose name is exactly one of `names`. Other lines can appear
 * because getent treats a numeric name as a uid, and some account servers ignore case.
 */
export function accountsIn(passwd: string, names: readonly string[]): ReadonlyMap<string, number> {
  const accounts = new Map<string, number>();
  for (const line of passwd.split("\n")) {
    const [name = "", , uid = ""] = line.split(":");
    if (names.includes(name) && /^\d+$/.test(uid) && !accounts.has(name)) accounts.set(name, Number(uid));
  }
  return accounts;
}
