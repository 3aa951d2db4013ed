/** Prometheus scrape targets, and the label with which a deployment opts in. */
import type { MetricLabels } from "./metric.ts";
import { ok, type Outcome } from "../outcome.ts";
import type { ReplicaTemplate } from "../deployment/spec.ts";

/** An entry in the response to Prometheus' `http_sd_configs`. */
export interface TargetGroup {
  /** `host:port`. */
  readonly targets: readonly string[];
  readonly labels: MetricLabels;
}

/** Where a replica serves its metrics. */
export interface ScrapePlace {
  readonly port: number;
  readonly path: string;
}

const portMax = 65_535;
/**
 * A port with an optional path. A query or a `%` is not allowed, because Prometheus escapes the path and
 * would alter them.
 */
const placePattern = /^([1-9]\d{0,4})(\/[\w.~!$&'()*+,;=:@/-]*)?$/;

/**
 * Parses the label `metrics`, or returns undefined if it is absent. The error is a sentence that does not
 * quote the label's value.
 */
export function scrapePlaceOf({
  labels,
  networkMode,
}: Pick<ReplicaTemplate, "labels" | "networkMode">): Outcome<ScrapePlace, string> | undefined {
  const text = labels["metrics"];
  if (text === undefined) return undefined;
  const unlisted = (reason: string) =>
    ({ ok: false, error: `Prometheus will not scrape its replicas: ${reason}` }) as const;
  const [, port, path = "/metrics"] = placePattern.exec(text) ?? [];
  if (port === undefined || Number(port) > portMax)
    return unlisted("the label metrics is not a port with an optional path, such as 9100 or 9100/stats");
  if (networkMode === "none") return unlisted("they have the label metrics, but no network");
  return ok({ port: Number(port), path });
}
