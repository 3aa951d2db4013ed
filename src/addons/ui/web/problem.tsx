/**
 * The component that shows a problem and its fix: a button if the page can perform the fix, and otherwise a
 * hint with a command to copy.
 */
import type { ComponentChildren } from "preact";
import { formatHelp, type SuggestedFix } from "../../../format/deployment-status.ts";
import { adviceCommands } from "../../../model/problems/advice-text.ts";
import type { Advice } from "../../../model/problems/advice.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DeploymentRow, ProblemRow } from "../state/deployment-row.ts";
import type { NodeRow } from "../state/view-model.ts";
import { usePropose } from "./changes.tsx";
import { hrefOf } from "./route.ts";
import { capitalize, sentence } from "./sentences.ts";
import { Command, Name, ReleasesLink, useWithTarget } from "./widgets.tsx";
import { formatCommand } from "../../../format/volume-names.ts";

interface Props {
  readonly row: DeploymentRow;
  readonly problem: ProblemRow;
  /** Whether the text starts with the deployment's name. */
  readonly isNamed?: boolean;
}

export function ProblemItem({ row, problem, isNamed = false }: Props) {
  const helps = problem.needs === "time" ? [] : problem.helps;
  return (
    <>
      <p class={isNamed ? "remark" : undefined}>
        <Name text={isNamed ? `${row.label}: ${problem.what}.` : sentence(problem.what)} />
      </p>
      {helps.length > 0 && (
        <p class="helps">
          {helps.map((help) => (
            <HintAction key={help.kind} row={row} help={help} />
          ))}
          {problem.kind === "version-failed" && <ReleasesLink row={row} />}
        </p>
      )}
      {problem.kind.startsWith("entrance-") && (
        <p class="helps">
          <Hint {...problem} />
        </p>
      )}
    </>
  );
}

export function NodeWarnings({ warnings }: Pick<NodeRow, "warnings">) {
  return (
    <div class="warnings">
      {warnings.map(({ what, next }) => (
        <div key={what}>
          <b class="at-risk">{what}</b>
          <p class="helps">{next !== "" && <Hint next={next} />}</p>
        </div>
      ))}
    </div>
  );
}

/** Shows a hint that is given as text. */
export function Hint({ next, command }: Pick<ProblemRow, "next" | "command">) {
  const aimed = useWithTarget();
  return <HintText text={aimed(next)} commands={command === undefined ? [] : [aimed(command)]} />;
}

function HintText({ text, commands }: { readonly text: string; readonly commands: readonly string[] }) {
  const isOpenEnded = commands.some((command) => text.endsWith(command));
  return <span>{withCommands(isOpenEnded ? capitalize(text) : sentence(text), commands)} </span>;
}

function HintAction({ row, help }: { readonly row: DeploymentRow; readonly help: SuggestedFix }) {
  const propose = usePropose();
  const aimed = useWithTarget();
  const of = <span class="unseen"> ({row.label})</span>;
  if (help.kind === "read-logs")
    return (
      <a class="button offer" href={hrefOf(help.deployment, "logs", help)}>
        View logs{of}
      </a>
    );
  if (help.kind === "read-events")
    return (
      <a class="button offer" href={hrefOf(row.name)} onClick={showTimeline}>
        See what happened{of}
      </a>
    );
  if (help.kind === "restart" && propose !== undefined)
    return (
      <button type="button" class="offer" onClick={() => propose({ kind: "restart", deployment: row.name })}>
        Restart it{of}
      </button>
    );
  return (
    <HintText text={aimed(sanitize(formatHelp(row.key, help)))} commands={commandsOf(row, help).map(aimed)} />
  );
}

/**
 * Focuses the timeline. If the timeline is already on the page, following the link alone would do nothing.
 */
function showTimeline(): void {
  document.querySelector<HTMLElement>(".story summary")?.focus();
}

const isAdvice = (help: SuggestedFix): help is Advice => help.kind in adviceCommands;

function commandsOf(row: DeploymentRow, help: SuggestedFix): readonly string[] {
  if (!isAdvice(help)) return [];
  const before: readonly Advice[] =
    help.kind === "recover" ? [{ kind: "show-cohort", deployment: row.name }] : [];
  return [...before, help].map((advice) => sanitize(formatCommand(advice)));
}

function withCommands(text: string, [command, ...later]: readonly string[]): ComponentChildren {
  const at = command === undefined ? -1 : text.indexOf(command);
  if (command === undefined || at < 0) return <>{text}</>;
  return (
    <>
      {text.slice(0, at)}
      <Command text={command} />
      {withCommands(text.slice(at + command.length), later)}
    </>
  );
}
