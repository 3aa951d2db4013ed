/** The rules for detaching a volume from another machine (S3 and S4 in docs/internals/protocols/csi.md). */
import type { NodeId } from "../../model/ids.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { CsiAttachment } from "../../model/storage/csi.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Keyring } from "../identity/keyring.ts";
import type { Peers } from "../peers/peers.ts";
import { ignoreNotFound, type LocalDriver } from "./drivers.ts";
import type { RecordKey } from "./records.ts";

export interface AttachmentPorts {
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "locate">;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

const queryTimeoutMs = 2_000;

/** A machine counts as up if its lookup fails. */
export async function isUp({ discovery }: AttachmentPorts, node: NodeId): Promise<boolean> {
  const located = await discovery.locate(node);
  return located.kind === "found"
    ? ["alive", "suspect"].includes(located.member.status)
    : located.kind === "failed";
}

export function isForgotten({ keyring }: AttachmentPorts, attachment: CsiAttachment): boolean {
  return attachment.isForgotten === true || keyring.isForgotten(attachment.node);
}

/** Rejects with ProblemError unless the attachment may be detached. A machine that is up is never fenced. */
export async function requireDetachable(
  ports: AttachmentPorts,
  { namespace, key }: RecordKey,
  attachment: CsiAttachment,
  { owner, mayFence }: { readonly owner: string; readonly mayFence: boolean },
): Promise<void> {
  const { node, nodeName } = attachment;
  const deployment = `${namespace}/${owner}`;
  if (await isUp(ports, node)) {
    const response = await ports.peers
      .call(node, methods.usesCsiVolume, { namespace, key }, queryTimeoutMs)
      .catch(() => undefined);
    if (response?.isInUse === false) return;
    const message =
      response === undefined
        ? `attached to ${nodeName}, which does not respond`
        : `still mounted on ${nodeName}`;
    throw new ProblemError({
      code: "conflict",
      message,
      next: `check that no replica uses it, and that the CSI driver runs on ${nodeName}`,
    });
  }
  if (mayFence || isForgotten(ports, attachment)) return;
  throw new ProblemError({
    code: "conflict",
    message: `attached to ${nodeName}, which is down and may still write to it`,
    ...advise`if the machine is off, run ${{ kind: "forget-data", deployment, nodeName }}`,
  });
}

export async function detach(
  ports: AttachmentPorts,
  { info, client, secrets }: LocalDriver,
  id: string,
  attachment: CsiAttachment,
): Promise<void> {
  if (!info.attaches) return;
  // NOT_FOUND does not promise that the volume is detached, so it does not count as fencing.
  const isFencing = !(await isUp(ports, attachment.node)) && !isForgotten(ports, attachment);
  const detached = client.detach(id, attachment.nodeId, secrets);
  await (isFencing ? detached : detached.catch(ignoreNotFound));
}
