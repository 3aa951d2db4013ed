/** A strict model of a storage system. The in-memory fake and the fake gRPC driver of the tests share it. */
import type { CsiCreation, CsiVolume } from "../../model/storage/csi.ts";
import { CsiError } from "../../ports/csi.ts";
import type { CsiValues } from "../../model/storage/sources.ts";

interface Attachment {
  staged?: string | undefined;
  published: string[];
}

interface StoredVolume {
  readonly volume: CsiVolume;
  readonly isForMany: boolean;
  /** By node ID. */
  readonly attachments: Record<string, Attachment>;
}

/** Plain JSON, so that several processes can share the state in a file. */
export interface StorageState {
  readonly volumes: Record<string, StoredVolume>;
  /** The calls that came in a wrong order or asked for a second attachment. */
  readonly violations: string[];
  /** The nodes that another node detached while they had the volume staged. */
  readonly fenced: string[];
}

export class MemoryCsiStorage {
  readonly state: StorageState;

  constructor(state: StorageState = { volumes: {}, violations: [], fenced: [] }) {
    this.state = state;
  }

  create({ name, sizeBytes = 0, access, topology }: CsiCreation): CsiVolume {
    const id = `id-${name}`;
    const { volume } = (this.state.volumes[id] ??= {
      volume: {
        id,
        context: { name },
        bytes: sizeBytes,
        topologies: topology === undefined ? [] : [topology],
      },
      isForMany: access === "many",
      attachments: {},
    });
    if (volume.bytes < sizeBytes) throw new CsiError("refused", `${name} exists and is smaller`);
    return volume;
  }

  delete(id: string): void {
    this.#require(
      Object.keys(this.state.volumes[id]?.attachments ?? {}).length === 0,
      "delete before detach",
    );
    delete this.state.volumes[id];
  }

  attach(id: string, node: string): CsiValues {
    const { attachments, isForMany } = this.#find(id);
    const other = Object.keys(attachments).find((one) => one !== node);
    this.#require(
      isForMany || other === undefined,
      `second attachment: to ${node} while attached to ${other}`,
    );
    attachments[node] ??= { published: [] };
    return { node };
  }

  /** Returns whether the node was fenced. */
  detach(id: string, node: string, caller: string): boolean {
    const attachments = this.state.volumes[id]?.attachments ?? {};
    const isStaged = attachments[node]?.staged !== undefined;
    this.#require(!isStaged || caller !== node, `${node}: detach before unstage`);
    if (isStaged) this.state.fenced.push(node);
    delete attachments[node];
    return isStaged;
  }

  stage(id: string, node: string, path: string, context: CsiValues): void {
    const attachment = this.#find(id).attachments[node];
    this.#require(attachment !== undefined && context["node"] === node, `${node}: stage before attach`);
    this.#require((attachment.staged ?? path) === path, `${node}: second staging path`);
    attachment.staged = path;
  }

  unstage(id: string, node: string): void {
    const attachment = this.#find(id).attachments[node];
    if (attachment === undefined) return;
    this.#require(attachment.published.length === 0, `${node}: unstage before unpublish`);
    attachment.staged = undefined;
  }

  publish(id: string, node: string, path: string, stagingPath: string | undefined): void {
    const { attachments, isForMany } = this.#find(id);
    const attachment = attachments[node];
    this.#require(
      attachment?.staged !== undefined && attachment.staged === stagingPath,
      `${node}: publish before stage`,
    );
    if (attachment.published.includes(path)) return;
    this.#require(isForMany || attachment.published.length === 0, `${node}: second target path`);
    attachment.published.push(path);
  }

  unpublish(id: string, node: string, path: string): void {
    const attachment = this.#find(id).attachments[node];
    if (attachment !== undefined) attachment.published = attachment.published.filter((one) => one !== path);
  }

  #find(id: string): StoredVolume {
    const found = this.state.volumes[id];
    if (found === undefined) throw new CsiError("not-found", `there is no volume ${id}`);
    return found;
  }

  #require(condition: boolean, violation: string): asserts condition {
    if (condition) return;
    this.state.violations.push(violation);
    throw new CsiError("refused", violation);
  }
}
