/** Translates Swarm's `update_config`, and `x-muster-watch-traffic`, into the rolling update policy. */
import { formatDuration } from "../../../../format/duration.ts";
import { replicasMax } from "../../../../model/deployment/spec.ts";
import { describe } from "../../../validation/check.ts";
import { durationMsOf } from "../../amounts.ts";
import type { Draft, DraftValue } from "../draft.ts";
import { expectFlag, expectMap, expectText } from "../../files/expect.ts";
import type { Report } from "../../files/report.ts";
import { memberOf, type MapTree, type TextTree } from "../../files/tree.ts";

const keys = ["parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order"];

export function setUpdate(service: MapTree, deploy: MapTree | undefined, draft: Draft, report: Report): void {
  const rollbackConfig = deploy?.entries.get("rollback_config");
  expectMap(memberOf(deploy, "rollback_config"), keys, report);
  if (rollbackConfig !== undefined)
    report.note(
      rollbackConfig.key,
      "rollback_config is ignored: a rollback uses the parallelism of update_config",
    );
  const config = expectMap(memberOf(deploy, "update_config"), keys, report);
  const fields = new Map<string, DraftValue>();
  const parallelism = expectText(memberOf(config, "parallelism"), "a whole number", report);
  // A parallelism of 0 means all replicas at once.
  if (parallelism !== undefined)
    fields.set("parallel", {
      value: parallelism.value === "0" ? `${replicasMax}` : parallelism.value,
      from: parallelism,
    });
  // Swarm's `delay` and `monitor` both map to `update.watch`, the time for which new replicas are monitored.
  // The longer one is used.
  const durations = [
    durationOf(expectText(memberOf(config, "delay"), "a duration", report), report),
    durationOf(expectText(memberOf(config, "monitor"), "a duration", report), report),
  ].flatMap((duration) => duration ?? []);
  const [longest] = durations.toSorted((a, b) => b.durationMs - a.durationMs);
  if (longest !== undefined && longest.durationMs > 0)
    fields.set("watch", { value: formatDuration(longest.durationMs), from: longest.from });
  setOrder(expectText(memberOf(config, "order"), "an order", report), fields, report);
  setFailureAction(expectText(memberOf(config, "failure_action"), "an action", report), fields, report);
  const ratio = config?.entries.get("max_failure_ratio");
  if (ratio !== undefined)
    report.note(
      ratio.key,
      "max_failure_ratio is ignored: a version fails as soon as one of its replicas fails",
    );
  const watch = memberOf(service, "x-muster-watch-traffic");
  if (watch !== undefined && expectFlag(watch, report) === false)
    fields.set("watchTraffic", { value: "false", from: watch });
  draft.setMap("update", fields);
}

function durationOf(
  text: TextTree | undefined,
  report: Report,
): { readonly durationMs: number; readonly from: TextTree } | undefined {
  if (text === undefined) return undefined;
  const duration = durationMsOf(text.value);
  if (duration.ok) return { durationMs: duration.value, from: text };
  report.refuse(text.at, `${describe(text.value)} ${duration.error}`);
  return undefined;
}

function setOrder(order: TextTree | undefined, fields: Map<string, DraftValue>, report: Report): void {
  if (order === undefined) return;
  if (order.value === "stop-first") fields.set("order", { value: order.value, from: order });
  // derived-update.ts handles start-first, because it needs the whole spec.
  else if (order.value !== "start-first") report.refuse(order.at, "expected start-first or stop-first");
}

function setFailureAction(
  action: TextTree | undefined,
  fields: Map<string, DraftValue>,
  report: Report,
): void {
  if (action === undefined || action.value === "rollback") return;
  if (action.value === "pause") fields.set("onFailure", { value: action.value, from: action });
  else if (action.value === "continue")
    report.note(action.at, "continue is treated as rollback: a failed version is not rolled out further");
  else report.refuse(action.at, "expected rollback, pause or continue");
}
