/** The frame of both pages: who answers, where the reader is, and where the focus goes. */
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { harmless } from "../../../model/unseen.ts";
import { Changes } from "./changes.tsx";
import { DeploymentPage, NoDeployment } from "./deployment/deployment-page.tsx";
import { FleetPage } from "./fleet/fleet-page.tsx";
import { KeptOut } from "./kept-out.tsx";
import { Keys } from "./keys.tsx";
import { useLive, type Live, type Loss } from "./live.ts";
import { fleetHref, hrefOf, routeOf, type Route } from "./route.ts";
import { problemWords } from "./sentences.ts";
import { Aiming, clockWords } from "./words.tsx";

export function App() {
  const { live, loss } = useLive();
  const route = useRoute();
  // Here, so that it is still there on the way back from a deployment.
  const [find, setFind] = useState("");
  const row = live?.sight.rows.find(({ name }) => name === route?.deployment);
  const place = route === undefined ? undefined : (row?.label ?? route.deployment);
  useFocus(route?.deployment);
  useTitle(place, loss === undefined ? (live?.sight.needing ?? 0) : 0);
  if (loss?.problem.code === "unauthorized") return <KeptOut problem={loss.problem} />;

  const news =
    route === undefined
      ? fleetNews(live)
      : `${place}: ${row === undefined ? "not there" : `${row.job?.state ?? `${row.runs} run`}${row.needsYou ? ", needs you" : ""}`}`;
  return (
    <Changes mayChange={live?.onlooker.mayChange === true} rows={live?.sight.rows ?? []}>
      <header>
        <a class="brand" href={fleetHref}>
          Muster
        </a>
        {place !== undefined && <span>/ {place}</span>}
        <span class="answers" role="status">
          <Answers live={live} loss={loss} />
        </span>
        <Keys />
        {loss !== undefined && <p class="lost">{problemWords(loss.problem)} The page keeps trying.</p>}
        <span class="unseen" aria-live="polite" aria-atomic="true">
          {live === undefined ? "" : news}
        </span>
      </header>
      <main
        class={loss === undefined ? undefined : "stale"}
        aria-busy={live === undefined && loss === undefined}
      >
        <Aiming.Provider value={live?.onlooker.aims ?? []}>
          {live === undefined ? (
            <h1 tabIndex={-1} class="muted">
              Asking the fleet…
            </h1>
          ) : route === undefined ? (
            <FleetPage sight={live.sight} find={find} onFind={setFind} />
          ) : row === undefined ? (
            <NoDeployment name={route.deployment} />
          ) : (
            <DeploymentPage key={row.name} live={live} row={row} route={route} />
          )}
        </Aiming.Provider>
      </main>
    </Changes>
  );
}

/** Without counts and ages, which would interrupt a screen reader all the time. */
function fleetNews(live: Live | undefined): string {
  const { headline = "", awayWords = "" } = live?.sight ?? {};
  return headline.includes(awayWords) ? headline : `${headline} ${awayWords}.`;
}

function Answers({ live, loss }: { readonly live: Live | undefined; readonly loss: Loss | undefined }) {
  if (loss !== undefined) return <b class="bad">no answer since {clockWords(loss.sinceMs)}</b>;
  if (live === undefined) return null;
  const { node, namespaces, mayChange } = live.onlooker;
  const only = namespaces === undefined ? "" : ` for ${namespaces.join(", ")}`;
  return (
    <>{harmless(`${live.sight.answering ?? node} answers${only}${mayChange ? "" : "; you only look"}`)}</>
  );
}

function useRoute(): Route | undefined {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    const follow = (): void => setHash(location.hash);
    addEventListener("hashchange", follow);
    return () => removeEventListener("hashchange", follow);
  }, []);
  return routeOf(hash);
}

/** A tab in the background says how many deployments need somebody. */
function useTitle(place: string | undefined, needing: number): void {
  useEffect(() => {
    document.title = `${needing > 0 ? `(${needing}) ` : ""}${place === undefined ? "" : `${place} – `}Muster`;
  }, [place, needing]);
}

/** A new page begins at its heading, the way back ends at the row that was opened, and a redraw never drops the focus. */
function useFocus(deployment: string | undefined): void {
  const shown = useRef(deployment);
  const focused = document.activeElement;
  useLayoutEffect(() => {
    const left = shown.current;
    shown.current = deployment;
    const heading = document.querySelector("h1");
    if (left === deployment) {
      if (focused?.isConnected === false && document.activeElement === document.body)
        heading?.focus({ preventScroll: true });
      return;
    }
    scrollTo(0, 0);
    const row =
      left === undefined ? null : document.querySelector<HTMLElement>(`.matrix a[href="${hrefOf(left)}"]`);
    (row ?? heading)?.focus();
  });
}
