/** The usage of memory and of volumes, against their limits. */
import { formatByteSize } from "../../../format/bytes.ts";
import type { PageRequests, VolumeUsage } from "../page-messages.ts";
import type { DeploymentRow, ResourceUsage } from "../state/deployment-row.ts";
import { useAnswer } from "./use-answer.ts";

/** A node measures all its plain volumes with `du` for each request. */
const volumesEveryMs = 120_000;

/** Returns `12 MiB of 256 MiB`, or only the usage if there is no limit. */
export function formatMemory({ memoryBytes, memoryLimitBytes }: ResourceUsage): string {
  const limit = memoryLimitBytes === undefined ? "" : ` of ${formatByteSize(memoryLimitBytes)}`;
  return `${formatByteSize(memoryBytes)}${limit}`;
}

/** Reads the volumes periodically, and after the spec, the nodes or the severity of one of `rows` has changed. */
export function useVolumes(
  given: PageRequests["volumes"]["given"],
  rows: readonly DeploymentRow[],
  nowMs: number,
) {
  const states = rows
    .filter(({ dataText }) => dataText !== undefined)
    .map(({ on, health }) => `${on.join()} ${health.severity}`);
  const specs = rows.map(({ is }) => is?.specTag);
  return useAnswer("volumes", given, [Math.floor(nowMs / volumesEveryMs), ...specs, ...states].join());
}

/** `store` is the row whose problems cover the volume. */
export function Usage({
  volume: { usedBytes, sizeBytes, storedBy },
  store,
}: {
  readonly volume: VolumeUsage;
  readonly store: DeploymentRow | undefined;
}) {
  if (storedBy === undefined) return null;
  const size = sizeBytes === undefined ? undefined : formatByteSize(sizeBytes);
  if (usedBytes === undefined) return <small>{size === undefined ? "" : `${size}, `}usage unknown</small>;
  if (sizeBytes === undefined) return <small>{formatByteSize(usedBytes)}</small>;
  const share = Math.min(1, usedBytes / sizeBytes);
  const isShort = share >= nearlyFullShare && store?.needsAttention === true;
  return (
    <>
      <small class={isShort ? "at-risk" : undefined}>
        {formatByteSize(usedBytes)} of {size}
      </small>
      <i class={`bar used ${isShort ? "at-risk" : ""}`}>
        <i style={{ width: `${Math.ceil(share * 100)}%` }} />
      </i>
    </>
  );
}

const nearlyFullShare = 0.8;
