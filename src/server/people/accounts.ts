/**
 * The machine's accounts, as a login would find them: getent(1) asks all that nsswitch.conf names, LDAP too.
 * A child asks, because a directory server may take its time, and the agent has one thread.
 */
import { runProgram } from "../../linux/run-program.ts";

/** The uid of each name that has an account. Rejects when the machine gives no answer. */
export type LookUpAccounts = (names: readonly string[]) => Promise<ReadonlyMap<string, number>>;

const timeoutMs = 10_000;
const outputBytesMax = 1024 * 1024;
/** getent(1): one or more of the keys were not found. It prints the others. */
const notFound = 2;

export const lookUpAccounts: LookUpAccounts = async (names) => {
  const end = await runProgram(["getent", "passwd", "--", ...names], { timeoutMs, outputBytesMax });
  if (end.exitCode !== 0 && end.exitCode !== notFound)
    throw new Error(end.isKilled ? "getent gave no answer in time" : `getent ended with ${end.exitCode}`);
  return accountsIn(end.stdout, names);
};

/** Only under the very name that was asked for: getent takes digits for a uid, and some servers ignore the case. */
export function accountsIn(passwd: string, names: readonly string[]): ReadonlyMap<string, number> {
  const accounts = new Map<string, number>();
  for (const line of passwd.split("\n")) {
    const [name = "", , uid = ""] = line.split(":");
    if (names.includes(name) && /^\d+$/.test(uid) && !accounts.has(name)) accounts.set(name, Number(uid));
  }
  return accounts;
}
