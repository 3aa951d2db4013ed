/**
 * Port forwarding to replicas on any node. The replica's node opens the connection and relays it as a
 * session.
 */
import type { ExecSession } from "../../model/container/exec.ts";
import { errorMessage } from "../../model/error-message.ts";
import { replicaAddress } from "../../model/network/address.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Fabric } from "../../ports/fabric.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { forwardHeaderSchema, forwardMethod } from "../../wire/rpc/streams.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { replicaMovedProblem, type ChosenContainer } from "./chosen-container.ts";
import { openSession, serveSession } from "./session-relay.ts";
import { awakeSession } from "./keep-awake.ts";

export interface ForwardsPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly promiseTable: Pick<PromiseTableDriver, "get" | "keepAwake">;
  readonly fabric: Pick<Fabric, "list">;
  /** Connects to the first address that accepts the connection, or else to 127.0.0.1 in the network namespace. */
  readonly connect: (addresses: readonly string[], port: number, namespace?: string) => Promise<ExecSession>;
}

const openTimeoutMs = 2_000;

export class Forwards {
  readonly #ports: ForwardsPorts;
  readonly #fleetPrefix: string;

  constructor(ports: ForwardsPorts, { fleetPrefix }: { readonly fleetPrefix: string }) {
    this.#ports = ports;
    this.#fleetPrefix = fleetPrefix;
    ports.peers.handleStream(forwardMethod, (_from, bytes, stream) => {
      void serveSession(ports.clock, stream, async () => {
        const { promise, port } = decodeAs(forwardHeaderSchema, bytes);
        return this.#connect(promise, port);
      });
    });
  }

  async open({ replica: { promise, node, nodeName } }: ChosenContainer, port: number): Promise<ExecSession> {
    const { peers } = this.#ports;
    if (node === peers.self) return this.#connect(promise, port);
    return openSession(
      this.#ports.clock,
      await peers.open(node, forwardMethod, { promise, port }, openTimeoutMs),
      nodeName,
    );
  }

  async #connect(promise: string, port: number): Promise<ExecSession> {
    const { promiseTable, fabric, connect } = this.#ports;
    const terms = promiseTable.get(promise)?.terms;
    const ipv6 = terms && replicaAddress(this.#fleetPrefix, terms.deployment, terms.replica);
    const endpoint = (await fabric.list()).find((one) => one.ipv6 === ipv6);
    if (endpoint === undefined) throw new ProblemError(replicaMovedProblem("the node"));
    const addresses = [endpoint.ipv4, endpoint.ipv6];
    const namespace = endpoint.networkMode === "host" ? undefined : endpoint.networkNamespace;
    return awakeSession(promiseTable, promise, () => connect(addresses, port, namespace)).catch(
      (cause: unknown) => {
        throw new ProblemError(
          {
            code: "conflict",
            message: `cannot connect to port ${port} of the replica: ${errorMessage(cause)}`,
            next: "check that the process listens on this port",
          },
          { cause },
        );
      },
    );
  }
}
