/** The overview's problems: one entry for each cause, and one for each group of nodes with equal warnings. */
import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { formatSeverity } from "../../../../format/health.ts";
import { causeKey } from "../../../../model/problems/health.ts";
import { seriousProblemsOf, type DeploymentRow } from "../../state/deployment-row.ts";
import type { CauseRow } from "../../state/health.ts";
import { mergedWarningsOf, type FleetViewModel } from "../../state/view-model.ts";
import { NodeWarnings, ProblemItem } from "../problem.tsx";
import { withoutRepeatedErrors } from "../repeated-errors.ts";
import { capitalize } from "../sentences.ts";
import { hrefOf, nodeHref } from "../route.ts";
import { More, Name } from "../widgets.tsx";

const few = 8;

export function Causes({ viewModel }: { readonly viewModel: Pick<FleetViewModel, "causes" | "machines"> }) {
  const [isAll, setAll] = useState(false);
  const entries = [
    ...viewModel.causes.map((one) => <Cause key={causeKey(one.cause)} {...one} />),
    ...mergedWarningsOf(viewModel).map(({ names, warnings }) => (
      <li key={names.join()}>
        <i class="dot at-risk" />
        <span>
          {names.length > 1 && "Machines "}
          {names.slice(0, few).map((name, at) => (
            <Fragment key={name}>
              {at > 0 && ", "}
              <a data-row href={nodeHref(name)}>
                <Name text={names.length > 1 ? name : `Machine ${name}`} />
              </a>
            </Fragment>
          ))}
          {names.length > few && ` and ${names.length - few} more`}
        </span>
        <NodeWarnings warnings={warnings} />
      </li>
    )),
  ];
  if (entries.length === 0) return null;
  return (
    <>
      <ul class="needs" aria-label="Problems by cause">
        {entries.slice(0, isAll ? undefined : few)}
      </ul>
      <More count={entries.length} few={few} isAll={isAll} onChange={setAll} />
    </>
  );
}

function Cause({ cause, text, severity, rows, isShared }: CauseRow) {
  // An entry shows one fix: that of the cause itself, or else that of the worst affected deployment.
  const main =
    rows.find(({ name }) => name === cause.name) ??
    rows.find(({ health, needs }) => health.blockedBy === undefined && needs !== "time");
  return (
    <li>
      <i class={`dot ${severity}`} />
      <a data-row href={cause.kind === "deployment" ? hrefOf(cause.name) : nodeHref(cause.name)}>
        <Name text={isShared ? text : (main?.label ?? text)} />
      </a>
      <div>
        {[...Map.groupBy(rows, ({ health }) => formatSeverity(health))].map(([label, same]) => (
          <div key={label}>
            <b class={same[0]?.health.severity}>{capitalize(`${label}${isShared ? ":" : ""} `)}</b>
            {isShared && <Links rows={same} />}
          </div>
        ))}
        {main !== undefined &&
          withoutRepeatedErrors(seriousProblemsOf(main)).map((problem) => (
            <ProblemItem
              key={`${problem.kind} ${problem.id}`}
              row={main}
              problem={problem}
              isNamed={isShared}
            />
          ))}
      </div>
    </li>
  );
}

function Links({ rows }: { readonly rows: readonly DeploymentRow[] }) {
  return (
    <>
      {rows.slice(0, few).map(({ name, label }, at) => (
        <Fragment key={name}>
          {at > 0 && ", "}
          <a class="node" href={hrefOf(name)}>
            <Name text={label} />
          </a>
        </Fragment>
      ))}
      {rows.length > few && ` and ${rows.length - few} more`}
    </>
  );
}
