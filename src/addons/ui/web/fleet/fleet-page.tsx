/** The start page: the applications that serve, the problems, and the matrix of all deployments. */
import { useLayoutEffect, useState } from "preact/hooks";
import type { Live } from "../live.ts";
import { sentence } from "../sentences.ts";
import { Command, Name, useWithTarget } from "../widgets.tsx";
import { Updates } from "../application/updates.tsx";
import { Causes } from "./causes.tsx";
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
  const { serving, applications, headline, runningText, unresponsiveText, rows, machines, nodeCount } =
    viewModel;
  const layout = layoutOf(machines, useIsNarrow(), nodeCount);
  const aimed = useWithTarget();
  return (
    <>
      <h1 tabIndex={-1}>
        {serving.length === 0
          ? headline
          : serving.map(({ text, severity }) => [
              <span key={text} class={severity}>
                <Name text={text} />
              </span>,
              " ",
            ])}
      </h1>
      <p class="muted">
        {serving.length > 0 && <span class={viewModel.hasStoreProblem ? "bad" : undefined}>{headline} </span>}
        {runningText}
        {unresponsiveText !== "" && viewModel.attentionCount > 0 && (
          <>
            ; <span class="bad">{unresponsiveText}</span>
          </>
        )}
        .
      </p>
      {viewModel.endedBackups.map(({ what, next }) => (
        <p key={what}>
          <span class="bad">
            <Name text={sentence(what)} />
          </span>{" "}
          <Name text={next} />
        </p>
      ))}
      <Updates rows={rows} nowMs={viewModel.nowMs} />
      <Causes viewModel={viewModel} />
      {rows.length === 0 ? (
        <p class="muted">
          Deployments appear here as soon as you create one:{" "}
          <Command text={aimed("muster run nginx --name web -p 8080:80")} />
        </p>
      ) : (
        <Matrix rows={rows} applications={applications} layout={layout} find={find} onFind={onFind} />
      )}
      <IngressTable viewModel={viewModel} />
      {(rows.length === 0 || !layout.hasMeters) && <Machines machines={machines} nodeCount={nodeCount} />}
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
