/**
 * Translates `healthcheck` into a readiness probe, not a liveness probe: Docker does not restart an unhealthy
 * container, so Muster only stops sending it connections.
 */
import { formatDuration } from "../../../format/duration.ts";
import { probeOf } from "../../../model/container/health-check.ts";
import type { Probes } from "../../../model/container/probe.ts";
import { outageMsMin, readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { describe } from "../../validation/check.ts";
import { writtenProbe } from "../../schemas/probe-schema.ts";
import { durationMsMax } from "../../values/fields.ts";
import { durationMsOf } from "../amounts.ts";
import type { DraftValue } from "./draft.ts";
import { expectFlag, expectMap, expectText, expectTexts } from "../files/expect.ts";
import type { Report } from "../files/report.ts";
import { runtimeSupports } from "./runtime-support.ts";
import { memberOf, writtenText, type MapTree, type Tree } from "../files/tree.ts";

const healthKeys = ["test", "interval", "timeout", "retries", "start_period", "start_interval", "disable"];

/** Returns the service's readiness probe. A service without `healthcheck` uses its image's check. */
export function readinessOf(service: MapTree, report: Report): DraftValue | undefined {
  const ofImage = runtimeSupports(service, "imageProbe") ? { value: "image", from: service } : undefined;
  const map = expectMap(memberOf(service, "healthcheck"), healthKeys, report);
  if (map === undefined) return ofImage;
  if (expectFlag(memberOf(map, "disable"), report) === true) return undefined;
  const test = memberOf(map, "test");
  if (test === undefined || test.kind === "nothing") {
    const [first] = [...map.entries].filter(([key]) => !["test", "disable", "start_period"].includes(key));
    if (first === undefined) return ofImage;
    report.note(
      first[1].key,
      "without test, only start_period applies: the image's health check uses the image's settings",
    );
    return ofImage;
  }
  const command = commandOf(test, report);
  if (command === undefined) return undefined;
  const intervalMs = durationOf(map, "interval", report);
  const timeoutMs = durationOf(map, "timeout", report);
  const retries = retriesOf(map, report);
  const startInterval = memberOf(map, "start_interval");
  if (startInterval !== undefined && durationOf(map, "start_interval", report) !== undefined)
    report.note(
      startInterval.at,
      "start_interval is ignored: a container that is not healthy is checked every 1 to 5 s, or at its interval if that is shorter",
    );
  const probe = probeOf({
    command,
    ...omitUndefined({ intervalMs, timeoutMs }),
  });
  const value = { ...writtenProbe(probe), ...(retries === "0" ? {} : { failureThreshold: retries }) };
  return { value, from: map };
}

/**
 * Returns how long a new replica may take to become healthy, or undefined for Muster's default. Docker gives up
 * on a container after `start_period` and then `retries` failed checks, and Muster must not give up earlier.
 */
export function readyWithinMsOf(
  service: MapTree,
  { readiness, asksImage }: Probes,
  report: Report,
): number | undefined {
  const map = memberOf(service, "healthcheck");
  if (map?.kind !== "map") return undefined;
  const startPeriodMs = durationOf(map, "start_period", report) ?? 0;
  if (readiness === undefined && asksImage === undefined) return undefined;
  const retriesMs = readiness === undefined ? 0 : readiness.failureThreshold * readiness.periodMs;
  const startPeriod = memberOf(map, "start_period");
  // An explicit `readyWithin` would turn off the early rollback during an outage.
  if (
    startPeriod !== undefined &&
    startPeriodMs <= outageMsMin &&
    startPeriodMs + retriesMs <= readyWithinMsDefault
  ) {
    report.remark(
      startPeriod.at,
      `a start_period of up to ${formatDuration(outageMsMin)} changes nothing: every new replica gets at least that long to become healthy`,
    );
    return undefined;
  }
  const readyWithinMs = Math.min(startPeriodMs + Math.max(readyWithinMsDefault, retriesMs), durationMsMax);
  return readyWithinMs === readyWithinMsDefault ? undefined : readyWithinMs;
}

/** Returns the check's command, or undefined if it is disabled or invalid. */
function commandOf(test: Tree, report: Report): readonly string[] | undefined {
  if (test.kind === "text") return ["/bin/sh", "-c", test.value];
  const [kind, ...args] = expectTexts(test, "strings", report).map(({ value }) => value);
  if (kind === "NONE") return undefined;
  if (kind === "CMD" && args.length > 0) return args;
  // Extra items become arguments of the shell command, as in Docker.
  if (kind === "CMD-SHELL" && args.length > 0) return ["/bin/sh", "-c", ...args];
  report.refuse(
    test.at,
    "expected a string, or a list that begins with CMD, CMD-SHELL or NONE, followed by the command",
  );
  return undefined;
}

/** Returns the value of `retries`, or "0" if it is absent or invalid, which selects the default. */
function retriesOf(map: MapTree, report: Report): string {
  const text = expectText(memberOf(map, "retries"), "a whole number", report);
  if (text === undefined || /^\d+$/.test(text.value)) return text?.value ?? "0";
  report.refuse(text.at, `${describe(writtenText(text))} is not a whole number`);
  return "0";
}

/**
 * Returns a duration in milliseconds. Returns undefined, which selects the default, if the duration is 0,
 * absent or invalid.
 */
function durationOf(map: MapTree, key: string, report: Report): number | undefined {
  const text = expectText(memberOf(map, key), "a duration such as 30s", report);
  if (text === undefined) return undefined;
  const duration = durationMsOf(text.value);
  if (!duration.ok) report.refuse(text.at, `${describe(text.value)} ${duration.error}`);
  return duration.ok && duration.value > 0 ? duration.value : undefined;
}
