/**
 * Translates `x-muster-job`, which holds the manifest field `job`, and `x-muster-schedule`, which is short
 * for `job.schedule`.
 */
import { triesMax } from "../../../../model/jobs/job.ts";
import { expectText } from "../../files/expect.ts";
import type { Report } from "../../files/report.ts";
import { formatKind, memberOf, type MapTree } from "../../files/tree.ts";
import type { Restart } from "./deploy.ts";
import type { Draft, DraftValue } from "../draft.ts";
import { writtenOf } from "../programs.ts";

export function isJob(service: MapTree): boolean {
  return service.entries.has("x-muster-job") || service.entries.has("x-muster-schedule");
}

/**
 * Sets the `job` field. Unless `x-muster-job` sets `tries`, the service's restart policy determines the
 * number of attempts.
 */
export function setJob(service: MapTree, restart: Restart, draft: Draft, report: Report): void {
  const job = memberOf(service, "x-muster-job");
  if (job?.kind === "text" || job?.kind === "list")
    report.refuse(job.at, `expected a map such as {schedule: "30 2 * * *"}, found ${formatKind(job)}`);
  const fields = new Map<string, DraftValue>();
  if (restart.policy === "never") fields.set("tries", { value: "1", from: restart.from });
  else if (restart.limit !== undefined) {
    const { value, from } = restart.limit;
    const tries = /^\d+$/.test(value) ? `${Math.min(Number(value) + 1, triesMax)}` : value;
    fields.set("tries", { value: tries, from });
  } else if (restart.policy === "always" && restart.from.kind === "text")
    report.refuse(
      restart.from.at,
      'a job must be able to end, so it cannot always restart: write "no" or on-failure, or remove the policy',
    );
  for (const [name, { value }] of job?.kind === "map" ? job.entries : [])
    fields.set(name, { value: writtenOf(value), from: value });
  const short = service.entries.get("x-muster-schedule");
  if (short !== undefined) {
    // Reject an empty schedule, because a job without a schedule would run immediately.
    if (short.value.kind === "nothing") report.refuse(short.key, 'expected a schedule such as "30 2 * * *"');
    if (fields.has("schedule"))
      report.refuse(short.key, "x-muster-job has a schedule too: remove one of the two");
    const text = expectText(short.value, 'a schedule such as "30 2 * * *"', report);
    if (text !== undefined) fields.set("schedule", { value: text.value, from: text });
  }
  draft.set("job", {}, job ?? service);
  draft.setMap("job", fields);
}
