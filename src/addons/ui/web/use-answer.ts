/** A hook that reads from the dashboard's server. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { Problem } from "../../../model/problems/problem.ts";
import type { PageRequests } from "../page-messages.ts";
import { callServer, problemOf } from "./connection.ts";

export interface Answer<Value> {
  /** The latest answer. A failure keeps the earlier answer. */
  readonly answer?: Value;
  readonly problem?: Problem;
}

/**
 * Sends the request, and sends it again after `revision` has changed. Only one request is in flight, so a slow
 * fleet gets no backlog. `input` must stay the same for the life of the component.
 */
export function useAnswer<Name extends keyof PageRequests>(
  name: Name,
  input: PageRequests[Name]["given"],
  revision: string | number = "",
): Answer<PageRequests[Name]["answer"]> {
  const [result, setResult] = useState<Answer<PageRequests[Name]["answer"]>>({});
  const sent = useRef<{ readonly revision: string | number; readonly before: object }>(undefined);
  useEffect(() => {
    const isInFlight = sent.current?.before === result;
    if (isInFlight || sent.current?.revision === revision) return;
    sent.current = { revision, before: result };
    callServer(name, input).then(
      (answer) => setResult({ answer }),
      (error: unknown) => setResult({ ...result, problem: problemOf(error) }),
    );
  }, [revision, result]);
  return result;
}
