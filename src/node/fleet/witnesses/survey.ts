/** The query for the witness lists of several nodes. The same call asks whether they know a cohort, and can reserve its name. */
import type { Survey } from "../../../core/membership/witness-quorum.ts";
import type { Reservation, Witness } from "../../../model/fleet/witness.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";

export const responseTimeoutMs = 400;
/** A reservation waits for the disk. */
const reserveTimeoutMs = 1_500;

export interface SurveyResponse {
  readonly group?: GroupId;
  readonly isNew?: true;
  /** Missing if the node has stored no list yet. */
  readonly witnesses?: readonly Witness[];
  readonly reservations?: readonly Reservation[];
}

export class WitnessSurvey {
  /** The response of each node that was asked. Undefined means that the node is silent. */
  readonly responses = new Map<NodeId, SurveyResponse | undefined>();
  readonly #peers: Peers;
  readonly #key: string;
  readonly #isForgotten: (id: NodeId) => boolean;
  readonly #reserve: Reservation | undefined;

  constructor(peers: Peers, key: string, isForgotten: (id: NodeId) => boolean, reserve?: Reservation) {
    this.#reserve = reserve;
    this.#peers = peers;
    this.#key = key;
    this.#isForgotten = isForgotten;
  }

  /** Asks those of the nodes that have not been asked yet. */
  async ask(ids: readonly NodeId[]): Promise<void> {
    const unasked = [...new Set(ids).difference(this.responses)];
    const reserve = this.#reserve;
    const request = { deployment: this.#key, witnesses: "all", ...(reserve && { reserve }) } as const;
    const timeoutMs = reserve === undefined ? responseTimeoutMs : reserveTimeoutMs;
    const calls = this.#peers.callEach(unasked, methods.cohortOf, request, timeoutMs);
    const responses = await Promise.all(calls.map((call) => call.catch(() => undefined)));
    for (const [at, id] of unasked.entries()) this.responses.set(id, responses[at]);
  }

  /** Returns the entries of all lists that have arrived. */
  listed(): readonly Witness[] {
    return [...this.result([]).values()].flatMap(({ list }) => list);
  }

  /** `assumed` stands for the list of a node that sent none. Machines that pass `isOff` are left out. */
  result(assumed: readonly Witness[], isOff: (id: NodeId) => boolean = () => false): Survey {
    return new Map(
      [...this.responses].flatMap(([node, response]) => {
        if (response === undefined) return [];
        const list = (response.witnesses ?? assumed).filter(({ id }) => !this.#isForgotten(id) && !isOff(id));
        return [[node, { isNew: response.isNew === true, list }]];
      }),
    );
  }
}
