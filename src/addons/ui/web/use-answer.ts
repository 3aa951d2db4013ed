/** A hook that reads from the dashboard's server. */
import { createContext } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import type { Problem } from "../../../model/problems/problem.ts";
import type { PageRequests } from "../page-messages.ts";
import { callServer, problemOf } from "./connection.ts";

/** Whether the page has lost its connection to the fleet. */
export const DisconnectedContext = createContext(false);

export interface Answer<Value> {
  /** The latest answer. A failure keeps the earlier answer. */
  readonly answer?: Value;
  readonly problem?: Problem;
}

/**
 * Sends the request, and sends it again after `revision` has changed or the page has reconnected. Only one
 * request is in flight, so a slow fleet gets no backlog. `input` must stay the same for the life of the component.
 */
export function useAnswer<Name extends keyof PageRequests>(
  name: Name,
  input: PageRequests[Name]["given"],
  revision: string | number = "",
): Answer<PageRequests[Name]["answer"]> {
  const [result, setResult] = useState<Answer<PageRequests[Name]["answer"]>>({});
  const isDisconnected = useContext(DisconnectedContext);
  const sent = useRef<{ readonly revision?: string | number; readonly before: object }>(undefined);
  useEffect(() => {
    if (isDisconnected && sent.current !== undefined) {
      // Forget the revision, so that the request is repeated after the reconnection.
      sent.current = { before: sent.current.before };
      return;
    }
    const isInFlight = sent.current?.before === result;
    if (isInFlight || sent.current?.revision === revision) return;
    sent.current = isDisconnected ? { before: result } : { revision, before: result };
    callServer(name, input).then(
      (answer) => setResult({ answer }),
      (error: unknown) => setResult({ ...result, problem: problemOf(error) }),
    );
  }, [revision, result, isDisconnected]);
  return result;
}
