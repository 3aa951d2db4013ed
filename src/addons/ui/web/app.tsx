/**
 * The root component: the header with the connection status, routing between the pages, and focus
 * management.
 */
import { formatSeverity } from "../../../format/health.ts";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { sanitize } from "../../../model/sanitize.ts";
import { Changes } from "./changes.tsx";
import { DeploymentPage, NoDeployment } from "./deployment/deployment-page.tsx";
import { FleetPage } from "./fleet/fleet-page.tsx";
import { NodePage } from "./node/node-page.tsx";
import { ApplicationPage } from "./application/application-page.tsx";
import { SignIn } from "./sign-in.tsx";
import { Keys } from "./keys.tsx";
import { useLive, type Live, type Loss } from "./live.ts";
import { applicationOf, fleetHref, hrefOf, nodeOf, routeOf } from "./route.ts";
import { formatProblemSentences } from "./sentences.ts";
import { DisconnectedContext } from "./use-answer.ts";
import { CommandPrefixContext, formatTimeOfDay } from "./widgets.tsx";

export function App() {
  const { live, loss } = useLive();
  const hash = useHash();
  const [route, node, application] = [routeOf(hash), nodeOf(hash), applicationOf(hash)];
  // The filter text is kept in the root component, so that it survives a visit to a deployment's page.
  const [find, setFind] = useState("");
  const row = live?.viewModel.rows.find(({ name }) => name === route?.deployment);
  const place = route === undefined ? (node ?? application?.name) : (row?.label ?? route.deployment);
  useFocus(route === undefined ? place && hash : hrefOf(route.deployment));
  useTitle(place, loss === undefined ? (live?.viewModel.attentionCount ?? 0) : 0);
  if (loss?.problem.code === "unauthorized") return <SignIn problem={loss.problem} />;

  const announcement =
    route === undefined
      ? fleetAnnouncement(live)
      : `${place}: ${row === undefined ? "not found" : `${row.job?.state ?? row.sleep ?? `${row.runs} running`}${row.needsAttention ? `, ${formatSeverity(row.health)}` : ""}`}`;
  return (
    <CommandPrefixContext.Provider value={live?.onlooker.aims ?? []}>
      <DisconnectedContext.Provider value={loss !== undefined}>
        <Changes mayChange={live?.onlooker.mayChange === true} rows={live?.viewModel.rows ?? []}>
          <header>
            <a class="brand" href={fleetHref}>
              Muster
            </a>
            {place !== undefined && <span class="place">/ {place}</span>}
            <span class="answers" role="status">
              <ConnectionStatus live={live} loss={loss} />
            </span>
            <Keys />
            {loss !== undefined && <p class="lost">{formatProblemSentences(loss.problem)} Retrying.</p>}
            <span class="unseen" aria-live="polite" aria-atomic="true">
              {live === undefined ? "" : announcement}
            </span>
          </header>
          <main
            class={loss === undefined ? undefined : "stale"}
            aria-busy={live === undefined && loss === undefined}
          >
            {live === undefined ? (
              <h1 tabIndex={-1} class="muted">
                Connecting to the fleet…
              </h1>
            ) : node !== undefined ? (
              <NodePage key={node} live={live} name={node} />
            ) : application !== undefined ? (
              <ApplicationPage key={hash} live={live} application={application} />
            ) : route === undefined ? (
              <FleetPage live={live} find={find} onFind={setFind} />
            ) : row === undefined ? (
              <NoDeployment route={route} />
            ) : (
              <DeploymentPage key={row.name} live={live} row={row} route={route} />
            )}
          </main>
        </Changes>
      </DisconnectedContext.Provider>
    </CommandPrefixContext.Provider>
  );
}

/**
 * Returns the summary for screen readers. Replica counts and ages are omitted, because each change would
 * trigger another announcement.
 */
function fleetAnnouncement(live: Live | undefined): string {
  const { serving = [], headline = "", unresponsiveText = "" } = live?.viewModel ?? {};
  const summary = [...serving.map(({ text }) => text), headline].join(" ");
  return headline.includes(unresponsiveText) ? summary : `${summary} ${unresponsiveText}.`;
}

function ConnectionStatus({
  live,
  loss,
}: {
  readonly live: Live | undefined;
  readonly loss: Loss | undefined;
}) {
  if (loss !== undefined) return <b class="bad">no response since {formatTimeOfDay(loss.sinceMs)}</b>;
  if (live === undefined) return null;
  const { node, namespaces, mayChange } = live.onlooker;
  const only = namespaces === undefined ? "" : ` for ${namespaces.join(", ")}`;
  return (
    <>
      {sanitize(
        `connected to ${live.viewModel.connectedNode ?? node}${only}${mayChange ? "" : "; read-only"}`,
      )}
    </>
  );
}

function useHash(): string {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const follow = (): void => setHash(location.hash);
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return hash;
}

/** Sets the title, so that a background tab shows how many deployments need attention. */
function useTitle(place: string | undefined, needing: number): void {
  useEffect(() => {
    document.title = `${needing > 0 ? `(${needing}) ` : ""}${place === undefined ? "" : `${place} – `}Muster`;
  }, [place, needing]);
}

/**
 * Manages the keyboard focus. Opening a page focuses its heading, and going back focuses the row that was
 * opened. If a redraw removes the focused element, the heading gets the focus.
 */
function useFocus(href: string | undefined): void {
  const shown = useRef(href);
  const focused = document.activeElement;
  useLayoutEffect(() => {
    const left = shown.current;
    shown.current = href;
    const heading = document.querySelector("h1");
    if (left === href) {
      if (focused?.isConnected === false && document.activeElement === document.body)
        heading?.focus({ preventScroll: true });
      return;
    }
    scrollTo(0, 0);
    const row = left === undefined ? null : document.querySelector<HTMLElement>(`.matrix a[href="${left}"]`);
    (row ?? heading)?.focus();
  });
}
