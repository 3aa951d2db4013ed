/**
 * The API sockets of replicas with `api`, in a directory that only root can enter.
 *
 * - `REPLICA/muster.sock`: open to any process that can reach it. `REPLICA/` is mounted in that replica and
 *   survives an agent restart.
 * - `.agent/`: the agent's internal sockets
 */
import { chmodSync, closeSync, mkdirSync, openSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import type { AccessApi } from "../../api/access.ts";
import { programCaller, socketName } from "../../model/permissions/program.ts";
import type { SocketServer } from "../../node/promises/instances/api-sockets.ts";
import type { Logger } from "../../ports/logger.ts";
import { privateName } from "../../api/socket-names.ts";
import { ReplicaSocket, type ReplicaSocketParts } from "./replica-socket.ts";
import type { ProgramReplica } from "../../model/permissions/caller.ts";

export interface ProgramsOptions {
  readonly directory: string;
  readonly logger: Logger;
}

export class ProgramSockets implements SocketServer {
  readonly #directory: string;
  /**
   * File descriptor of `.agent/`, used to build short paths under /proc/self/fd. A socket path is limited to
   * 107 bytes (unix(7)), and the data directory's path may be longer.
   */
  readonly #privateFd: number;
  readonly #parts: ReplicaSocketParts;
  readonly #sockets = new Map<string, { readonly socket: ReplicaSocket; readonly opened: Promise<string> }>();
  #count = 0;
  #isClosed = false;

  constructor(
    access: Pick<AccessApi, "current" | "hasCaughtUp" | "listen">,
    serve: ReplicaSocketParts["serve"],
    { directory, logger }: ProgramsOptions,
  ) {
    this.#directory = resolve(directory);
    const hidden = join(this.#directory, privateName);
    rmSync(hidden, { recursive: true, force: true });
    mkdirSync(hidden, { recursive: true, mode: 0o700 });
    chmodSync(this.#directory, 0o700);
    this.#privateFd = openSync(hidden, "r");
    const all = (): ReplicaSocket[] => [...this.#sockets.values()].map(({ socket }) => socket);
    this.#parts = { logger, serve, all, access };
    access.listen(() => {
      for (const socket of all()) socket.accessChanged();
    });
  }

  async open(id: string, replica: ProgramReplica): Promise<string> {
    if (this.#isClosed) throw new Error("the agent is stopping");
    const known = this.#sockets.get(id);
    if (known !== undefined) return known.opened;
    const socket = new ReplicaSocket(this.#parts, programCaller(replica), this.#privatePath());
    const opened = this.#publish(id, socket);
    this.#sockets.set(id, { socket, opened });
    try {
      return await opened;
    } catch (error) {
      this.#sockets.delete(id);
      void socket.close(0);
      this.#parts.logger.warn("cannot create a replica's API socket", {
        replica: socket.caller.name,
        reason: String(error),
      });
      throw error;
    }
  }

  end(id: string): void {
    void this.#sockets.get(id)?.socket.close(0);
    this.#sockets.delete(id);
    this.#remove(id);
  }

  keepOnly(ids: readonly string[]): void {
    const kept = new Set([privateName, ...ids]);
    for (const name of readdirSync(this.#directory)) if (!kept.has(name)) this.#remove(name);
  }

  /**
   * Closes the sockets but keeps their directories, because running containers have the directories mounted.
   */
  async close(graceMs: number): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await Promise.all(this.#parts.all().map((socket) => socket.close(graceMs)));
    closeSync(this.#privateFd);
  }

  async #publish(id: string, socket: ReplicaSocket): Promise<string> {
    const path = this.#privatePath();
    await socket.listen(path);
    if (!this.#sockets.has(id)) throw new Error("the replica has stopped");
    const directory = join(this.#directory, id);
    mkdirSync(directory, { recursive: true });
    chmodSync(directory, 0o755);
    chmodSync(path, 0o666);
    renameSync(path, join(directory, socketName));
    return directory;
  }

  #privatePath(): string {
    return `/proc/self/fd/${this.#privateFd}/${++this.#count}`;
  }

  #remove(name: string): void {
    try {
      rmSync(join(this.#directory, name), { recursive: true, force: true });
    } catch (error) {
      this.#parts.logger.warn("cannot remove the directory of a replica's API socket", {
        name,
        reason: String(error),
      });
    }
  }
}
