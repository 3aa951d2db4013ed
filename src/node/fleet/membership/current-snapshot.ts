/** The snapshot of the fleet that cohorts receive. The snapshot is rebuilt only after a change. */
import type { Members } from "../../../core/cohort/messages.ts";
import type { Discovery } from "../discovery/discovery.ts";
import { fleetSnapshot, type OwnState } from "./fleet-state.ts";
import type { Membership } from "./membership.ts";
import { memoize } from "./memoize.ts";

export function currentSnapshot(
  membership: Membership,
  discovery: Discovery,
  own: () => OwnState & Pick<Members, "isMinority" | "reach">,
): () => Members {
  const partial = discovery.isPartial
    ? { behind: (version: number) => discovery.behind(version) }
    : undefined;
  const lastSeenMs = (id: string): number | undefined => membership.deaths.of(id).heardMs;
  return memoize(
    () => {
      const { condition, maintenance, labelsAndTaints, forgotten, off, isMinority, reach } = own();
      const { eventCount, subscribed } = membership;
      return [
        membership.members(),
        eventCount,
        subscribed.all,
        condition,
        maintenance?.keepsCopies,
        maintenance?.shutdown,
        labelsAndTaints,
        forgotten.length,
        off,
        isMinority,
        reach?.reached,
        reach?.missing,
      ];
    },
    () => {
      const pending = membership.subscribed.pending();
      const shutDown = discovery
        .sample()
        .flatMap(({ id, name, meta: { shutdown } }) =>
          shutdown !== undefined && membership.record(id) === undefined ? { id, name, shutdown } : [],
        );
      const { isMinority, reach, ...state } = own();
      const lists = fleetSnapshot(membership.members(), { ...state, lastSeenMs, pending });
      return { ...lists, shutDown, isMinority, reach, partial };
    },
  );
}
