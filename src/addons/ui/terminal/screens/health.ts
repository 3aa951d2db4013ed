/** Renders severities, and the lines above the list: causes that affect other deployments, and node warnings. */
import { formatSeverity } from "../../../../format/health.ts";
import type { Severity } from "../../../../model/problems/health.ts";
import { otherWarningsOf, type FleetViewModel } from "../../state/view-model.ts";
import { bold, dim, span, type Line, type Span } from "../line.ts";

const signs: Readonly<Partial<Record<Severity, string>>> = { down: "× ", unknown: "? ", "at-risk": "! " };

/** Red is for a deployment that does not serve, or may not. */
export function withSeverity(text: string, severity: Severity): Span {
  return span(text, severity === "at-risk" ? "bold" : severity in signs ? "bad" : undefined);
}

export function signOf(severity: Severity): Span {
  return withSeverity(signs[severity] ?? "  ", severity);
}

export function causeLines({ causes, machines }: FleetViewModel, rowsMax: number): readonly Line[] {
  const shared = causes
    .filter(({ isShared }) => isShared)
    .map(({ text, severity, rows }) => {
      const counts = [...Map.groupBy(rows, ({ health }) => formatSeverity(health))].map(
        ([label, same]) => `${label}: ${same.length}`,
      );
      return [signOf(severity), withSeverity(text, severity), span(` (${counts.join("; ")})`)];
    });
  const [first, ...others] = machines.flatMap((one) => otherWarningsOf(one, causes));
  const hint = dim(`  n shows ${others.length === 0 ? "the fix" : `${others.length} more`}`);
  const warning = first === undefined ? [] : [[signOf("at-risk"), bold(first.what), hint]];
  return [...shared.slice(0, Math.max(1, rowsMax - warning.length)), ...warning].slice(0, rowsMax);
}
