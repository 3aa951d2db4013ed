/** A hook that provides the fleet's current state to the page. */
import { useEffect, useState } from "preact/hooks";
import type { Problem } from "../../../model/problems/problem.ts";
import type { DashboardUser } from "../page-messages.ts";
import { DashboardState } from "../state/dashboard-state.ts";
import { viewModelOf, type FleetViewModel } from "../state/view-model.ts";
import { watch } from "./connection.ts";

export interface Live {
  readonly state: DashboardState;
  readonly viewModel: FleetViewModel;
  readonly onlooker: DashboardUser;
}

export interface Loss {
  readonly problem: Problem;
  readonly sinceMs: number;
}

/**
 * Minimum interval between redraws. For a large fleet, the interval grows to `pauseFactor` times the duration
 * of the last view model update, which limits CPU usage.
 */
const drawEveryMs = 150;
const pauseFactor = 40;

/**
 * Returns the fleet's state. `live` is undefined until the first snapshot, and keeps its value during a
 * `loss` of the connection.
 */
export function useLive(): { readonly live: Live | undefined; readonly loss: Loss | undefined } {
  const [live, setLive] = useState<Live>();
  const [loss, setLoss] = useState<Loss>();
  useEffect(() => {
    let state = new DashboardState();
    let timer: ReturnType<typeof setTimeout> | undefined;
    let workMs = 0;
    let seesAll = false;
    function draw(): void {
      timer = undefined;
      const startMs = performance.now();
      const viewModel = viewModelOf(state, Date.now(), seesAll);
      workMs = performance.now() - startMs;
      setLive((before) => before && { ...before, viewModel });
    }
    const stop = watch({
      onSnapshot(lines, onlooker) {
        [state, seesAll] = [new DashboardState(), onlooker.seesAll];
        for (const line of lines) state.apply(line);
        setLive({ state, viewModel: viewModelOf(state, Date.now(), seesAll), onlooker });
        setLoss(undefined);
      },
      onLines(lines) {
        for (const line of lines) state.apply(line);
        timer ??= setTimeout(draw, Math.min(2_000, Math.max(drawEveryMs, workMs * pauseFactor)));
      },
      onLost: (problem) => setLoss((before) => ({ problem, sinceMs: before?.sinceMs ?? Date.now() })),
    });
    return () => {
      stop();
      clearTimeout(timer);
    };
  }, []);
  return { live, loss };
}
