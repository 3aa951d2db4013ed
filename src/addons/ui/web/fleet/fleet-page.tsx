/** The start page: a summary, the deployments that need attention, and the matrix of all deployments. */
import { useLayoutEffect, useState } from "preact/hooks";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import type { Live } from "../live.ts";
import { hrefOf } from "../route.ts";
import { ProblemItem } from "../problem.tsx";
import { Command, More, Name, useWithTarget } from "../widgets.tsx";
import { layoutOf } from "./layout.ts";
import { Machines } from "./nodes.tsx";
import { Matrix } from "./matrix.tsx";
import { IngressTable } from "./hosts.tsx";

interface Props {
  readonly live: Live;
  readonly find: string;
  readonly onFind: (find: string) => void;
}

export function FleetPage({ live: { viewModel }, find, onFind }: Props) {
  const { headline, runningText, unresponsiveText, rows, machines, nodeCount } = viewModel;
  const layout = layoutOf(machines, useIsNarrow(), nodeCount);
  const aimed = useWithTarget();
  return (
    <>
      <h1 tabIndex={-1}>{headline}</h1>
      <p class="muted">
        {runningText}
        {unresponsiveText !== "" && (
          <>
            ; <span class="bad">{unresponsiveText}</span>
          </>
        )}
        .
      </p>
      {viewModel.attentionCount > 0 && <AttentionList rows={rows.slice(0, viewModel.attentionCount)} />}
      {rows.length === 0 ? (
        <p class="muted">
          Deployments appear here as soon as you create one:{" "}
          <Command text={aimed("muster run nginx --name web -p 8080:80")} />
        </p>
      ) : (
        <Matrix rows={rows} layout={layout} find={find} onFind={onFind} />
      )}
      <IngressTable viewModel={viewModel} />
      {(rows.length === 0 || !layout.hasMeters) && <Machines machines={machines} nodeCount={nodeCount} />}
    </>
  );
}

const needsFew = 8;

function AttentionList({ rows }: { readonly rows: readonly DeploymentRow[] }) {
  const [isAll, setAll] = useState(false);
  return (
    <>
      <ul class="needs" aria-label="Deployments that need attention">
        {rows.slice(0, isAll ? undefined : needsFew).map((row) => (
          <li key={row.name}>
            <i class="dot fails" />
            <a data-row href={hrefOf(row.name)}>
              <Name text={row.label} />
            </a>
            <div>
              {row.problems
                .filter(({ needs }) => needs !== "time")
                .map((problem) => (
                  <ProblemItem key={`${problem.kind} ${problem.id}`} row={row} problem={problem} />
                ))}
            </div>
          </li>
        ))}
      </ul>
      <More count={rows.length} few={needsFew} isAll={isAll} onChange={setAll} />
    </>
  );
}

/** Must match the breakpoint in the style sheets. */
const narrow = matchMedia("(max-width: 720px)");

function useIsNarrow(): boolean {
  const [isNarrow, setNarrow] = useState(narrow.matches);
  useLayoutEffect(() => {
    const follow = (): void => setNarrow(narrow.matches);
    narrow.addEventListener("change", follow);
    return () => narrow.removeEventListener("change", follow);
  }, []);
  return isNarrow;
}
