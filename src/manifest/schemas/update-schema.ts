/** Schema of `update`, the rolling update policy. */
import * as v from "valibot";
import { formatDuration } from "../../format/duration.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { replicasMax, type DeploymentSpec, type ReplicaTemplate } from "../../model/deployment/spec.ts";
import { canStartFirst } from "../../model/deployment/template.ts";
import {
  failureActions,
  readyWithinMsDefault,
  updateOrders,
  type UpdatePolicy,
  updateStrategies,
} from "../../model/deployment/update-policy.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { closedObject } from "../validation/check.ts";
import { parseFlag } from "../values/container.ts";
import { durationMsMax, parseReplicas } from "../values/fields.ts";
import { parseDuration } from "../values/quantity.ts";
import type { Form } from "../tables/field.ts";
import { choice, field, parsedText, type Written } from "./text-schemas.ts";
import { shareField } from "./disruption-schema.ts";

const duration = v.pipe(
  parsedText("a duration such as 30s", parseDuration),
  v.maxValue(durationMsMax, "longer than a day"),
);

function parseParallel(text: string): Outcome<number, string> {
  const parallel = Number(text);
  return /^\d{1,5}$/.test(text) && parallel >= 1 && parallel <= replicasMax
    ? ok(parallel)
    : refused(`is not a whole number from 1 to ${replicasMax}`);
}

const updateFields = closedObject({
  parallel: v.optional(
    field(parsedText("a whole number", parseParallel), {
      type: "whole number",
      meaning:
        "Number of replicas to replace at a time. The first new replica is always rolled out alone and must succeed first.",
      example: "3",
      absent: "a quarter of the replicas, rounded down; 1 if they have persistent data",
    }),
  ),
  watch: v.optional(
    field(duration, {
      type: "duration",
      meaning:
        "Time for which each new replica must be running and ready before it counts as updated and the old replica stops.",
      example: "30s",
      absent: "only the first replica is watched: until its probes pass, or for 5 s if it has none",
    }),
  ),
  readyWithin: v.optional(
    field(duration, {
      type: "duration",
      meaning:
        "Time within which a new replica must become ready, or else it fails. The time allowed by its startup probe is added.",
      example: "2m",
      absent: formatDuration(readyWithinMsDefault),
    }),
  ),
  order: v.optional(
    field(choice(updateOrders), {
      type: "start-first or stop-first",
      meaning:
        "Order of replacement. With `start-first`, the new replica serves before the old one stops, even if it must wait for capacity, and both use a shared volume at the same time. With `stop-first`, the old replica stops first.",
      example: "stop-first",
      absent:
        "start-first if there is capacity and both replicas would not use the same data, host directory or device",
    }),
  ),
  onFailure: v.optional(
    field(choice(failureActions), {
      type: "rollback, pause or wait",
      meaning:
        "Action to take when a version fails, that is, when its replicas keep exiting, are not ready in time, or fail their requests. `rollback` returns to the last working version, unless another image has run on writable data. `pause` halts the update until a user intervenes. `wait` reports the failure only after `readyWithin`, and continues when the replicas become ready.",
      example: "pause",
    }),
    "rollback",
  ),
  strategy: v.optional(
    field(choice(updateStrategies), {
      type: "recreate or manual",
      meaning:
        "With `recreate`, all old replicas end before a new one starts. With `manual`, an update replaces no replica, and only new instances get the new version.",
      example: "recreate",
      absent: "a rolling update",
    }),
  ),
  partition: v.optional(
    field(parsedText("a whole number", parseReplicas), {
      type: "whole number",
      meaning:
        "Replicas with a lower number keep the earlier version, even after a failover. Requires `ordinals`.",
      example: "2",
    }),
  ),
  maxUnavailable: shareField(
    "The update stops no ready replica while this many are down, for any reason. A percentage is rounded down. With 0, the update waits for spare capacity, unless the replicas cannot overlap. With `stop-first`, this is also the default of `parallel`.",
  ),
  watchTraffic: v.optional(
    field(parsedText("true or false", parseFlag), {
      type: "true or false",
      meaning:
        "Fails a version whose replicas answer clearly more of the ingress's requests with a server error than the old version did.",
      example: "false",
    }),
    "true",
  ),
});

export const updateForm: Form<UpdatePolicy | undefined> = {
  schema: v.optional(
    v.pipe(
      updateFields,
      v.transform(
        ({ watch, readyWithin, ...rest }) =>
          canonicalUpdate({ ...rest, watchMs: watch, readyWithinMs: readyWithin }).update,
      ),
    ),
  ),
  write: writtenUpdate,
};

type WithDefaults = Omit<UpdatePolicy, "onFailure" | "watchTraffic"> & {
  onFailure?: string;
  watchTraffic?: boolean;
};

/** Returns the policy with default values omitted. */
export function canonicalUpdate(update: {
  readonly [Key in keyof WithDefaults]?: WithDefaults[Key] | undefined;
}): Pick<DeploymentSpec, "update"> {
  const { onFailure, partition, watchTraffic, ...rest } = update;
  const policy: UpdatePolicy = {
    ...omitUndefined({ ...rest, partition: partition || undefined }),
    ...(onFailure === "pause" || onFailure === "wait" ? { onFailure } : {}),
    ...(watchTraffic === false && { watchTraffic }),
  };
  return Object.keys(policy).length === 0 ? {} : { update: policy };
}

function writtenUpdate({
  parallel,
  watchMs,
  readyWithinMs,
  order,
  onFailure,
  ...rest
}: UpdatePolicy): Written {
  return {
    parallel: parallel === undefined ? undefined : `${parallel}`,
    watch: watchMs === undefined ? undefined : formatDuration(watchMs),
    readyWithin: readyWithinMs === undefined ? undefined : formatDuration(readyWithinMs),
    order,
    onFailure,
    strategy: rest.strategy,
    partition: rest.partition?.toString(),
    maxUnavailable: rest.maxUnavailable?.toString(),
    watchTraffic: rest.watchTraffic?.toString(),
  };
}

/** Returns an error if the deployment cannot use the requested `order`. */
export function orderConflict(
  { update, guarantee }: { readonly update?: { readonly order?: string }; readonly guarantee?: string },
  template: ReplicaTemplate,
): string | undefined {
  if (update?.order === "start-first" && guarantee === "exclusive")
    return "cannot be start-first: with guarantee: exclusive, the old replica must stop before the new one starts";
  if (update?.order === "start-first" && template.subdomain !== undefined)
    return "cannot be start-first: with subdomain, the new replica takes the old one's number and name";
  return update?.order === "start-first" && !canStartFirst(template, update.order)
    ? "cannot be start-first: the old and new replica cannot overlap if they have their own volume, need exclusive use of a device or host port, or run only once"
    : undefined;
}

/** Returns the field and the message for a conflict of `ordinals`, `disruption` or the update's strategy. */
export function rolloutConflict(
  spec: Pick<DeploymentSpec, "name" | "ordinals" | "disruption"> & {
    readonly update?: WithDefaults;
    readonly place?: { readonly everywhere?: boolean | undefined };
    readonly job?: unknown;
  },
): readonly [field: string, message: string] | undefined {
  const { ordinals, disruption, update: { strategy, partition, order } = {} } = spec;
  if ((ordinals ?? disruption) && (spec.job !== undefined || spec.place?.everywhere === true))
    return [
      ordinals ? "ordinals" : "disruption",
      "cannot be combined with job or place.everywhere: leave it out",
    ];
  if (disruption && (disruption.minAvailable === undefined) === (disruption.maxUnavailable === undefined))
    return ["disruption", "needs either minAvailable or maxUnavailable"];
  if (disruption?.with?.includes(spec.name)) return ["disruption.with", "must list only other deployments"];
  if (partition && (ordinals === undefined || strategy !== undefined))
    return ["update.partition", "needs ordinals, and cannot be combined with strategy"];
  if (order === "start-first" && (ordinals !== undefined || strategy === "recreate"))
    return ["update.order", "cannot be start-first with ordinals or with the strategy recreate"];
  return undefined;
}
