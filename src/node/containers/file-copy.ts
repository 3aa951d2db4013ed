/** Copies tar archives into and out of containers on any node. */
import { ProblemError, withUnknownOutcome } from "../../model/problems/problem.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Duplex } from "../../ports/transport.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { copyHeaderSchema, copyMethod } from "../../wire/rpc/streams.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { receiveArchive, sendArchive, serveArchive } from "./archive-streams.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import { requireRunOf, type ChosenContainer } from "./chosen-container.ts";
import type { PromiseId } from "../../model/ids.ts";
import { awakeArchive, awakeDuring } from "./keep-awake.ts";

export interface FileCopyPorts {
  readonly peers: Peers;
  readonly promiseTable: Pick<PromiseTableDriver, "get" | "keepAwake" | "freezes">;
  readonly runtime: ContainerRuntime;
  readonly logger: Logger;
}

const openTimeoutMs = 2_000;

export class FileCopy {
  readonly #ports: FileCopyPorts;

  constructor(ports: FileCopyPorts) {
    this.#ports = ports;
    ports.peers.handleStream(copyMethod, (_from, header, stream) => void this.#serve(header, stream));
  }

  async out(chosen: ChosenContainer, path: string): Promise<AsyncIterable<Uint8Array>> {
    const { promise, node } = chosen.replica;
    if (node === this.#ports.peers.self) return this.#localOut(promise, chosen.container, path);
    return receiveArchive(await this.#open(chosen, "out", path), chosen.replica.nodeName);
  }

  async in(chosen: ChosenContainer, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    const { promise, node, nodeName } = chosen.replica;
    if (node === this.#ports.peers.self) return this.#localIn(promise, chosen.container, path, archive);
    const duplex = await this.#open(chosen, "in", path);
    try {
      await sendArchive(duplex, archive);
    } catch (error) {
      const { code, message } = problemFrom(asUnreachable("the copy", nodeName, error));
      if (code !== "unreachable") throw error;
      const next = "check the files in the container before you repeat the copy";
      throw new ProblemError(withUnknownOutcome({ code, message, next }), { cause: error });
    }
  }

  #localOut(
    promise: PromiseId,
    container: string | undefined,
    path: string,
  ): Promise<AsyncIterable<Uint8Array>> {
    const { promiseTable, runtime } = this.#ports;
    return awakeArchive(promiseTable, promise, () =>
      runtime.copyOut(requireRunOf(promiseTable, promise, container), path),
    );
  }

  #localIn(
    promise: PromiseId,
    container: string | undefined,
    path: string,
    archive: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const { promiseTable, runtime } = this.#ports;
    return awakeDuring(promiseTable, promise, () =>
      promiseTable.freezes.whileThawed(promise, "copy", () =>
        runtime.copyIn(requireRunOf(promiseTable, promise, container), path, archive),
      ),
    );
  }

  #open({ container, replica }: ChosenContainer, direction: "in" | "out", path: string): Promise<Duplex> {
    const header = { promise: replica.promise, container, direction, path };
    return this.#ports.peers.open(replica.node, copyMethod, header, openTimeoutMs);
  }

  #serve(header: Uint8Array, duplex: Duplex): Promise<void> {
    return serveArchive(duplex, this.#ports.logger, async (incoming) => {
      const { promise, container, direction, path } = decodeAs(copyHeaderSchema, header);
      if (direction === "out") return this.#localOut(promise, container, path);
      await this.#localIn(promise, container, path, incoming);
      return undefined;
    });
  }
}
