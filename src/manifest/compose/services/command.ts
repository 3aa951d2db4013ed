/** Translates a service's `entrypoint`, `command` and `pre_stop` hook. */
import { splitArguments } from "../amounts.ts";
import type { Draft } from "./draft.ts";
import { expectList, expectMap, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, type MapTree, type Tree } from "../files/tree.ts";

export function setProgram(service: MapTree, draft: Draft, report: Report): void {
  for (const key of ["entrypoint", "command"]) {
    const tree = memberOf(service, key);
    const args = argumentsIn(tree, key, report);
    if (tree !== undefined && args !== undefined) draft.set(key, args, tree);
  }
  setStopHook(memberOf(service, "pre_stop"), draft, report);
}

/** Returns the arguments. A string is split into arguments without running a shell. */
function argumentsIn(tree: Tree | undefined, key: string, report: Report): readonly string[] | undefined {
  if (tree === undefined || tree.kind === "nothing") return undefined;
  if (tree.kind === "list") return expectTexts(tree, "strings", report).map(({ value }) => value);
  const args = tree.kind === "text" ? splitArguments(tree.value) : undefined;
  if (args?.ok === true) return args.value;
  report.refuse(
    tree.at,
    args === undefined ? "expected a string or a list of strings, found a map" : `${key} ${args.error}`,
  );
  return undefined;
}

const hookKeys = ["command", "user", "privileged", "working_dir", "environment"];

function setStopHook(tree: Tree | undefined, draft: Draft, report: Report): void {
  const [first, second] = expectList(tree, "hooks", report);
  if (second !== undefined)
    report.refuse(second.at, "only one pre_stop hook is supported: combine the commands in a script");
  const hook = expectMap(first, hookKeys, report);
  if (hook === undefined) return;
  for (const key of hookKeys.slice(1)) {
    const entry = hook.entries.get(key);
    if (entry !== undefined)
      report.refuse(entry.key, `the hook runs with the service's own settings: remove ${key}`);
  }
  const command = memberOf(hook, "command");
  const args = argumentsIn(command, "command", report);
  if (command === undefined || command.kind === "nothing") report.refuse(hook.at, "command is missing");
  else if (args !== undefined) draft.set("preStop", { exec: args }, command);
}
