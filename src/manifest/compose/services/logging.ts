/**
 * Translates `logging`. The `json-file` and `local` drivers write local log files as Muster does, so they are
 * supported. Drivers that send logs elsewhere are rejected.
 */
import { describe } from "../../validation/check.ts";
import { toManifestSize } from "../amounts.ts";
import type { Draft, DraftValue } from "./draft.ts";
import { expectMap, expectNamed, expectText } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { memberOf, writtenText, type Tree } from "../files/tree.ts";

const fileDrivers: ReadonlySet<string> = new Set(["json-file", "local"]);

/** Drivers that are accepted with a warning, because they send no logs off the node either. */
const driverWarnings: Readonly<Record<string, string>> = {
  journald: "logs are kept by Muster, not in the journal: read them with muster logs",
  none: "recent logs are kept anyway: read them with muster logs",
};

/** Options that affect only the format of Docker's log files, and are ignored. */
export const ignoredOptions: ReadonlySet<string> = new Set([
  ...["compress", "mode", "max-buffer-size"],
  ...["env", "env-regex", "labels", "labels-regex", "tag"],
]);

export function setLogs(tree: Tree | undefined, draft: Draft, report: Report): void {
  const logging = expectMap(tree, ["driver", "options"], report);
  const driver = expectText(memberOf(logging, "driver"), "a driver", report);
  if (driver !== undefined && driver.value !== "" && !fileDrivers.has(driver.value)) {
    const note = driverWarnings[driver.value];
    if (note === undefined)
      report.refuse(
        driver.at,
        `the log driver ${describe(writtenText(driver))} is not supported: remove logging, and read the logs with muster logs`,
      );
    else report.note(driver.at, note);
    return;
  }
  const fields = new Map<string, DraftValue>();
  for (const [name, text] of expectNamed(memberOf(logging, "options"), report)) {
    if (text === undefined) continue;
    const size = name === "max-size" ? toManifestSize(text.value) : undefined;
    if (size?.ok === true) fields.set("size", { value: size.value, from: text });
    else if (size?.ok === false) report.refuse(text.at, `${describe(text.value)} ${size.error}`);
    else if (name === "max-file") fields.set("files", { value: text.value, from: text });
    else if (ignoredOptions.has(name))
      report.remark(text.at, `the log option ${name} is ignored: Muster has its own format for log files`);
    else
      report.refuse(text.at, `the log option ${describe(name)} is not supported: use max-size or max-file`);
  }
  draft.setMap("logs", fields);
}
