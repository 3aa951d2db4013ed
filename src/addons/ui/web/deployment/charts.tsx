/** Charts of a deployment's CPU and memory usage over the last hour. */
import { useState } from "preact/hooks";
import { formatByteSize } from "../../../../format/bytes.ts";
import { joined } from "../../../../format/counting.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import { pastSeries, pastStepMs, pastSteps, type Figures } from "../../../../model/usage/past-usage.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { useAnswer } from "../use-answer.ts";
import { formatProblemSentences } from "../sentences.ts";
import { formatTimeOfDay } from "../widgets.tsx";
import { curveOf, xOf } from "./curve.ts";

/**
 * Polling is infrequent, because each query goes to all nodes and the headings show the current values
 * anyway.
 */
const pollIntervalMs = 3 * pastStepMs;
/**
 * Minimum length of the time axis, in samples (five minutes). The axis grows to one hour as usage data
 * accumulates.
 */
const stepsMin = 30;

export function Charts({ row, nowMs }: { readonly row: DeploymentRow; readonly nowMs: number }) {
  // `nowMs` advances only with the watch's heartbeats, so polling pauses while the tab is hidden or the fleet
  // is unreachable.
  const { answer: past, problem } = useAnswer("past", row.key, Math.floor(nowMs / pollIntervalMs));

  const series = past && pastSeries(past, row.key);
  const first = Math.min(
    pastSteps - stepsMin,
    Math.max(0, series?.memoryBytes.findIndex((one) => one !== null) ?? pastSteps),
  );
  const untilMs = series?.untilMs ?? nowMs;
  const isPartial = series?.isPartial.slice(first) ?? [];
  const missingNodes = sanitize(
    joined(series?.without ?? [...(past?.unreachable ?? []), ...(past?.lacking ?? [])]),
  );
  if (past !== undefined && series === undefined)
    return (
      <section class="muted">
        There is no usage data for the last hour
        {missingNodes === "" ? "" : `; data from ${missingNodes} is missing`}.
      </section>
    );
  return (
    <section class="charts">
      <div class="two">
        <Chart
          name="CPU"
          figures={series?.cpuMillis.slice(first) ?? []}
          isPartial={isPartial}
          untilMs={untilMs}
          now={row.cpuMillis}
          format={formatCpuPercent}
          topMin={20}
        />
        <Chart
          name="Memory"
          figures={series?.memoryBytes.slice(first) ?? []}
          isPartial={isPartial}
          untilMs={untilMs}
          now={row.memoryBytes}
          format={formatByteSize}
          limit={row.memoryLimitBytes}
          topMin={2 ** 20}
        />
      </div>
      {problem !== undefined ? (
        <small>{formatProblemSentences(problem)}</small>
      ) : (
        missingNodes !== "" && (
          <small>A dashed line may be too low, because it lacks data from {missingNodes}.</small>
        )
      )}
    </section>
  );
}

interface ChartProps {
  readonly name: string;
  readonly figures: Figures;
  readonly isPartial: readonly boolean[];
  readonly untilMs: number;
  readonly now: number | undefined;
  readonly limit?: number | undefined;
  readonly format: (figure: number | undefined) => string;
  /** The y-axis always reaches at least this value, so that noise near zero does not look like a spike. */
  readonly topMin: number;
}

function Chart({ name, figures, isPartial, untilMs, now, limit, format, topMin }: ChartProps) {
  const [chosen, choose] = useState<number>();
  const known = figures.filter((figure) => figure !== null);
  const most = Math.max(0, ...known);
  const top = Math.max(topMin, most) * 1.1;
  const { line, area } = curveOf(
    figures.map((one, at) => (isPartial[at] === true ? null : one)),
    top,
  );
  const last = figures.length - 1;
  const minutes = Math.round((figures.length * pastStepMs) / 60_000);
  const range =
    known.length === 0 ? "no data yet" : `peak ${format(most)}${isPartial.includes(true) ? " or more" : ""}`;
  const figure = chosen === undefined ? undefined : (figures[chosen] ?? undefined);
  const valueText =
    chosen === undefined
      ? `${format(now)}${limit === undefined ? "" : ` of ${format(limit)}`}`
      : `${format(figure) || "no data"}${isPartial[chosen] === true ? " or more" : ""} at ${formatTimeOfDay(untilMs - (last - chosen) * pastStepMs)}`;
  const point = (at: number): void => choose(last < 0 ? undefined : Math.max(0, Math.min(last, at)));
  return (
    <div class="chart">
      <h2>
        {name} <span class="muted">{valueText}</span>
      </h2>
      <svg
        viewBox="0 0 100 100"
        preserveAspectRatio="none"
        role="img"
        aria-label={`${name} over the last ${minutes} minutes: ${range}${chosen === undefined ? "" : `; ${valueText}`}`}
        tabindex={last < 0 ? undefined : 0}
        onKeyDown={({ key }) =>
          key === "ArrowLeft"
            ? point((chosen ?? figures.length) - 1)
            : key === "ArrowRight" && point((chosen ?? last) + 1)
        }
        onBlur={() => choose(undefined)}
        onPointerMove={({ clientX, currentTarget }) => {
          const { left, width } = currentTarget.getBoundingClientRect();
          point(Math.round(((clientX - left) / width) * last));
        }}
        onPointerLeave={() => choose(undefined)}
      >
        <path class="area" d={area} />
        {isPartial.includes(true) && <path class="partial" d={curveOf(figures, top).line} />}
        <path d={line} />
        {chosen !== undefined && <path class="chosen" d={`M${xOf(chosen, figures.length)},0V100`} />}
      </svg>
      <p class="axis" aria-hidden="true">
        <span>{minutes === 0 ? "" : minutes >= 60 ? "an hour ago" : `${minutes} min ago`}</span>
        <span>{range}</span>
        <span>now</span>
      </p>
    </div>
  );
}
