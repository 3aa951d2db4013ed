/** The API's schemas for a deployment spec, and for its summary in a quota plan. */
import { programsBody } from "../../manifest/schemas/programs-schema.ts";
import * as v from "valibot";
import {
  dependencyConditions,
  dependenciesMax,
  type Dependencies,
} from "../../model/deployment/start-order.ts";
import { canonicalGuarantee, guarantees } from "../../model/cohort/lease.ts";
import { constraintsMax, strategies } from "../../model/scheduling/constraints.ts";
import {
  replicasMax,
  type DeploymentSpec,
  volumeFollowersMax,
  ordinalPolicies,
} from "../../model/deployment/spec.ts";
import { failureActions, updateOrders, updateStrategies } from "../../model/deployment/update-policy.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import type { Checked, FieldsOf } from "../../wire/schemas/template.ts";
import { durationMsMax, specBytesMax } from "../../manifest/values/fields.ts";
import { fullNamePattern } from "../../manifest/schemas/after-schema.ts";
import { parseConstraint, parseTaint } from "../../manifest/schemas/place-schema.ts";
import { reachBodyEntries, reachValidationErrors } from "./reach-body.ts";
import { canonicalSpec } from "../../manifest/tables/spec-fields.ts";
import { canonicalUpdate, orderConflict, rolloutConflict } from "../../manifest/schemas/update-schema.ts";
import { choice as choiceOf, expected, listOf } from "../../manifest/schemas/text-schemas.ts";
import { flag, integerInRange } from "./body-values.ts";
import { jobValidationErrors, jobSchema } from "./job-body.ts";
import { parsed, templateSchema } from "./template-body.ts";
import { cpuPercentMax, scaleConflict } from "../../model/deployment/autoscaling.ts";
import { warmConflict } from "../../manifest/validation/warm-conflicts.ts";
import { sleepSchema, sleepValidationErrors } from "./sleep-body.ts";
import { runtimeCheck } from "./runtime-check.ts";
import { storageBytesMax, storageBytesMin } from "../../model/storage/replication.ts";
import {
  isSyncInterval,
  syncEveryMsMax,
  syncEveryMsMin,
  syncOff,
} from "../../model/storage/sync-interval.ts";
import { guestConflict } from "../../model/storage/guest.ts";
import { csiConflict } from "../../model/storage/csi-conflicts.ts";
import { copiesValidationErrors } from "./copies-body.ts";
import { specBytesOf } from "../../manifest/schemas/document-schema.ts";
import {
  isVerifyInterval,
  verifyEveryMsMax,
  verifyEveryMsMin,
  verifyOff,
} from "../../model/storage/verification.ts";
import { priorities } from "../../model/scheduling/place.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";
import { holderConflict } from "../../model/storage/volume-holder.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { runtimeKinds } from "../../model/runtimes/runtime-table.ts";
import { parsePath } from "../../manifest/values/container.ts";
import { snapshotMountConflict } from "../../model/storage/snapshot-mount.ts";
import { disruptionSchema, shareSchema } from "../../wire/schemas/domain.ts";
import { nameSchema, amount } from "./request-schemas.ts";
import type { Demand, Intent } from "../../model/quota/quota.ts";
import { limitFieldsOf } from "../../wire/schemas/quota.ts";
import { isCdiName } from "../../model/container/cdi.ts";

const constraintsSchema = listOf('a list such as ["disk=ssd"]', parsed(parseConstraint), constraintsMax);
const placeSchema = closedObject({
  on: v.optional(constraintsSchema, []),
  prefer: v.optional(constraintsSchema, []),
  tolerate: v.optional(listOf('a list such as ["gpu"]', parsed(parseTaint), constraintsMax), []),
  perNode: v.exactOptional(integerInRange(1, replicasMax)),
  everywhere: v.exactOptional(flag),
  priority: v.exactOptional(choiceOf(priorities)),
  strategy: v.exactOptional(choiceOf(strategies)),
});

export const dependenciesSchema: Checked<Dependencies> = v.pipe(
  v.record(
    v.pipe(
      v.string(expected("a deployment")),
      v.regex(fullNamePattern, expected("a deployment such as shop/db")),
    ),
    choiceOf(dependencyConditions),
    expected("a map of deployments"),
  ),
  v.check(
    (after) => Object.keys(after).length <= dependenciesMax,
    `more than ${dependenciesMax} deployments`,
  ),
);

const updateSchema = closedObject({
  parallel: v.exactOptional(integerInRange(1, replicasMax)),
  watchMs: v.exactOptional(integerInRange(0, durationMsMax)),
  readyWithinMs: v.exactOptional(integerInRange(0, durationMsMax)),
  order: v.exactOptional(choiceOf(updateOrders)),
  onFailure: v.exactOptional(choiceOf(failureActions)),
  strategy: v.exactOptional(choiceOf(updateStrategies)),
  partition: v.exactOptional(integerInRange(0, replicasMax)),
  maxUnavailable: v.exactOptional(shareSchema),
  watchTraffic: v.exactOptional(flag),
});

/** A deployment spec in its stored JSON form, as `muster inspect` prints it, not in manifest syntax. */
export const storedSpecSchema = v.pipe(
  closedObject({
    namespace: nameSchema,
    name: nameSchema,
    replicas: integerInRange(0, replicasMax),
    template: templateSchema,
    scale: v.exactOptional(
      closedObject({
        min: integerInRange(1, replicasMax),
        max: integerInRange(1, replicasMax),
        cpuPercent: integerInRange(1, cpuPercentMax),
      }),
    ),
    sleep: v.exactOptional(sleepSchema),
    ...reachBodyEntries,
    private: v.exactOptional(flag),
    programs: v.exactOptional(programsBody),
    application: v.exactOptional(nameSchema),
    after: v.exactOptional(dependenciesSchema),
    update: v.exactOptional(updateSchema),
    ordinals: v.exactOptional(choiceOf(ordinalPolicies)),
    disruption: v.exactOptional(closedObject(disruptionSchema.entries)),
    place: v.exactOptional(placeSchema),
    job: v.exactOptional(jobSchema),
    holder: v.exactOptional(
      closedObject({
        beside: v.exactOptional(nameSchema),
        declaredPlace: v.exactOptional(
          v.pipe(
            placeSchema,
            v.transform(({ on, prefer, tolerate }) => omitUndefined({ on, prefer, tolerate })),
          ),
        ),
        followers: v.exactOptional(v.pipe(v.array(nameSchema), v.maxLength(volumeFollowersMax))),
        userPaths: v.exactOptional(v.pipe(v.array(parsed(parsePath)), v.maxLength(1_024))),
        userDevices: v.exactOptional(
          v.pipe(v.array(v.pipe(v.string(), v.check(isCdiName, "expected a CDI name"))), v.maxLength(1_024)),
        ),
        userRuntime: v.exactOptional(choiceOf(runtimeKinds)),
        userResources: v.exactOptional(
          closedObject({
            cpuMillis: integerInRange(0, Number.MAX_SAFE_INTEGER),
            memoryBytes: integerInRange(0, Number.MAX_SAFE_INTEGER),
          }),
        ),
      }),
    ),
    guarantee: v.exactOptional(choiceOf(guarantees)),
    storageBytes: v.exactOptional(integerInRange(storageBytesMin, storageBytesMax)),
    syncEveryMs: v.exactOptional(
      v.pipe(
        integerInRange(syncOff, syncEveryMsMax),
        v.check(
          (ms) => ms === syncOff || isSyncInterval(ms),
          `must be ${syncOff} (off) or at least ${syncEveryMsMin}`,
        ),
      ),
    ),
    failover: v.exactOptional(choiceOf(["fast"] as const)),
    verifyEveryMs: v.exactOptional(
      v.pipe(
        integerInRange(verifyOff, verifyEveryMsMax),
        v.check(
          (ms) => ms === verifyOff || isVerifyInterval(ms),
          `must be ${verifyOff} (off) or at least ${verifyEveryMsMin}`,
        ),
      ),
    ),
    emptyReach: v.exactOptional(
      v.pipe(v.literal(true), v.description("Stands for an empty `template.reach` before protocol 7.")),
    ),
  } satisfies FieldsOf<DeploymentSpec & { readonly emptyReach?: true }>),
  v.check((spec) => specBytesOf(spec) <= specBytesMax, `the spec is larger than ${specBytesMax / 1024} KiB`),
  v.rawCheck(({ dataset, addIssue }) => {
    const conflict = dataset.typed ? orderConflict(dataset.value, dataset.value.template) : undefined;
    if (conflict !== undefined) addIssue({ message: `update.order ${conflict}` });
    const other = dataset.typed ? rolloutConflict(dataset.value) : undefined;
    if (other !== undefined) addIssue({ message: other.join(" ") });
    for (const message of dataset.typed ? jobValidationErrors(dataset.value) : []) addIssue({ message });
    for (const message of dataset.typed ? reachValidationErrors(dataset.value) : []) addIssue({ message });
  }),
  v.rawCheck(({ dataset, addIssue }) => {
    const conflict = dataset.typed ? scaleConflict(dataset.value) : undefined;
    if (conflict !== undefined) addIssue({ message: `scale ${conflict}` });
    for (const message of dataset.typed ? sleepValidationErrors(dataset.value) : []) addIssue({ message });
    for (const mountConflict of [csiConflict, guestConflict, snapshotMountConflict]) {
      const message = dataset.typed ? mountConflict(dataset.value) : undefined;
      if (message !== undefined) addIssue({ message });
    }
    const warm = dataset.typed ? warmConflict(dataset.value) : undefined;
    if (warm !== undefined) addIssue({ message: `template.warm ${warm}` });
    for (const message of dataset.typed ? copiesValidationErrors(dataset.value) : []) addIssue({ message });
  }),
  v.transform(({ private: isPrivate, update = {}, guarantee, emptyReach, ...spec }) =>
    canonicalSpec({
      ...spec,
      ...(emptyReach && { template: { reach: [], ...spec.template } }),
      ...(isPrivate === true ? { private: isPrivate } : {}),
      ...canonicalUpdate(update),
      ...canonicalGuarantee(guarantee),
    }),
  ),
  v.rawCheck(({ dataset, addIssue }) => {
    const message = dataset.typed ? holderConflict(dataset.value, Bun.deepEquals) : undefined;
    if (message !== undefined) addIssue({ message });
  }),
);

/** A spec that is being applied. Unlike a spec in a backup, it must suit its runtime, and has no empty `reach`. */
export const specSchema = v.pipe(storedSpecSchema, v.transform(withoutEmptyReach), runtimeCheck());

/** `NAMESPACE/NAME` is for a deployment of another namespace that shares the quota. */
const plannedNameSchema = v.pipe(
  v.string(expected("a name")),
  v.check(
    (name) => name.split("/").every((part, at) => at < 2 && v.is(nameSchema, part)),
    expected("a DNS label, or NAMESPACE/NAME"),
  ),
);
const demandSchema = v.pipe(
  closedObject({
    name: plannedNameSchema,
    replicas: integerInRange(0, replicasMax),
    limits: closedObject(limitFieldsOf(amount)),
    place: v.exactOptional(placeSchema),
  }),
  v.transform(({ place, ...demand }): Demand => {
    if (place?.everywhere !== true) return demand;
    const { strategy: _strategy, ...rules } = place;
    return { ...demand, place: { ...rules, everywhere: true } };
  }),
);
export const intentSchema: Checked<Intent> = closedObject({
  declared: v.array(demandSchema, expected("a list of deployments")),
  deleted: v.optional(v.array(plannedNameSchema, expected("a list of names")), []),
});
