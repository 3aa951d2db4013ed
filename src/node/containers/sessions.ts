/** Exec and attach sessions for containers on any node. */
import type { ExecRequest, ExecSession, TerminalSize } from "../../model/container/exec.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PromiseId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { RuntimeError, type ContainerRuntime } from "../../ports/container-runtime.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { attachHeaderSchema, attachMethod, execHeaderSchema, execMethod } from "../../wire/rpc/streams.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { requireRunOf, type ChosenContainer } from "./chosen-container.ts";
import { openSession, serveSession } from "./session-relay.ts";
import { awakeSession } from "./keep-awake.ts";
import { TransportError } from "../../ports/transport.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import { failedChange } from "../peers/deadlines.ts";

export interface SessionsPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly promiseTable: Pick<PromiseTableDriver, "get" | "attended" | "keepAwake" | "freezes">;
  readonly runtime: ContainerRuntime;
}

const openTimeoutMs = 2_000;

export class Sessions {
  readonly #ports: SessionsPorts;
  /**
   * IDs of the one-off containers whose stdin has a session attached. Only one session may be attached to it.
   */
  readonly #inputOwners = new Set<string>();

  constructor(ports: SessionsPorts) {
    this.#ports = ports;
    const { peers, runtime } = ports;
    peers.handleStream(execMethod, (_from, bytes, stream) => {
      void serveSession(ports.clock, stream, async () => {
        const { promise, container, request } = decodeAs(execHeaderSchema, bytes);
        return this.#openLocal(promise, container, (id) => runtime.exec(id, request));
      });
    });
    peers.handleStream(attachMethod, (_from, bytes, stream) => {
      void serveSession(ports.clock, stream, async () => {
        const { promise, container, terminal } = decodeAs(attachHeaderSchema, bytes);
        return this.#openLocal(promise, container, (id) => this.#attachLocal(promise, id, terminal));
      });
    });
  }

  async exec(chosen: ChosenContainer, request: ExecRequest): Promise<ExecSession> {
    const local = (id: string) => this.#ports.runtime.exec(id, request);
    return this.#open(chosen, local, { method: execMethod, header: { request } });
  }

  async attach(chosen: ChosenContainer, terminal: TerminalSize | undefined): Promise<ExecSession> {
    const local = (id: string) => this.#attachLocal(chosen.replica.promise, id, terminal);
    const header = terminal === undefined ? {} : { terminal };
    return this.#open(chosen, local, { method: attachMethod, header });
  }

  /**
   * Attaches to a local container. For a one-off run, attaching starts the run and lets the client send
   * signals to the container.
   */
  async #attachLocal(
    promise: PromiseId,
    id: string,
    terminal: TerminalSize | undefined,
  ): Promise<ExecSession> {
    const { promiseTable, runtime } = this.#ports;
    const template = promiseTable.get(promise)?.terms.template;
    if (template?.oneOff === undefined) return runtime.attach(id, { terminal });
    const ownsInput = mainContainer(template).stdin === true;
    if (this.#inputOwners.has(id))
      throw new ProblemError({
        code: "conflict",
        message:
          "another client is attached to the container's stdin, which accepts only one client at a time",
        next: "wait until the other client detaches, or read the container's logs instead",
      });
    const session = await runtime.attach(id, { terminal, ownsInput }).catch((error: unknown) => {
      // The promise table records a container's ID before the container is created.
      const isEarly = error instanceof RuntimeError && error.info.code === "no-such-container";
      throw isEarly
        ? new ProblemError({
            code: "conflict",
            message: "the container has not been created yet",
            next: "try again in a moment",
          })
        : error;
    });
    promiseTable.attended(promise, id);
    if (ownsInput) this.#inputOwners.add(id);
    void session.exitCode.catch(() => undefined).then(() => this.#inputOwners.delete(id));
    // Signal errors are ignored, because the process may have exited. The methods are copied one by one,
    // because a spread would lose the methods of a class instance.
    return {
      output: session.output,
      exitCode: session.exitCode,
      write: (data) => session.write(data),
      closeInput: () => session.closeInput(),
      resize: (columns, rows) => session.resize(columns, rows),
      kill: () => session.kill(),
      signal: (signal) => void runtime.signal(id, signal).catch(() => undefined),
    };
  }

  #openLocal(
    promise: PromiseId,
    container: string | undefined,
    open: (id: string) => Promise<ExecSession>,
  ): Promise<ExecSession> {
    const { promiseTable } = this.#ports;
    return awakeSession(promiseTable, promise, () =>
      promiseTable.freezes.whileThawed(promise, "session", () =>
        open(requireRunOf(promiseTable, promise, container)),
      ),
    );
  }

  async #open(
    { container, replica: { promise, node, nodeName } }: ChosenContainer,
    local: (id: string) => Promise<ExecSession>,
    remote: { readonly method: string; readonly header: object },
  ): Promise<ExecSession> {
    const { peers } = this.#ports;
    if (node === peers.self) return this.#openLocal(promise, container, local);
    const header = { promise, container, ...remote.header };
    try {
      return await openSession(
        this.#ports.clock,
        await peers.open(node, remote.method, header, openTimeoutMs),
        nodeName,
      );
    } catch (error) {
      if (!(error instanceof TransportError)) throw error;
      const problem = problemFrom(asUnreachable("the request", nodeName, error));
      throw new ProblemError(
        failedChange(error, problem, { next: "check whether the command ran before you repeat it" }),
      );
    }
  }
}
