/** The process `internal-swap`. System calls on a mounted image can wait for its link, so the agent makes none. */
import { openSync } from "node:fs";
import { constants } from "node:os";
import * as v from "valibot";
import { cString, openLibc, SystemCallError } from "../../../linux/libc.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { commitRestore, recoverRestores } from "./marker.ts";
import { swapRequestSchema } from "./swap-messages.ts";

const setParentDeathSignal = 1;
const lockExclusive = 2;
const currentDirectory = -100;
const renameExchange = 2;

/** A test passes `around` to inject faults between the swaps. */
export async function swapMain(around = (exchange: () => void): void => exchange()): Promise<number> {
  const libc = openLibc({
    prctl: { args: ["i32", "u64"], returns: "i32" },
    flock: { args: ["i32", "i32"], returns: "i32" },
    renameat2: { args: ["i32", "ptr", "i32", "ptr", "u32"], returns: "i32" },
  });
  const { prctl, flock, renameat2 } = libc.symbols;
  const check = (what: string, result: number): void => {
    if (result !== 0) throw new SystemCallError(what, libc.errno());
  };
  const exchange = (staged: string, target: string): void =>
    around(() =>
      check(
        `the file system refuses RENAME_EXCHANGE for ${target}`,
        renameat2(currentDirectory, cString(staged), currentDirectory, cString(target), renameExchange),
      ),
    );
  try {
    const { root, agentPid, commit } = v.parse(swapRequestSchema, await Bun.stdin.json());
    check("prctl", prctl(setParentDeathSignal, constants.signals.SIGKILL));
    if (process.ppid !== agentPid) return 1;
    // The process of a killed agent may still be in a system call, and a second exchange would undo the first.
    check(`flock ${root}`, flock(openSync(root, "r"), lockExclusive));
    if (commit === undefined)
      await Bun.write(Bun.stdout, JSON.stringify(await recoverRestores({ root, exchange })));
    else await commitRestore({ root, exchange }, commit.replaced, commit.targets);
    return 0;
  } catch (error) {
    await Bun.write(Bun.stderr, errorMessage(error));
    return 1;
  }
}
