/** The manifest syntax of `copies`, `storage`, `failover`, `syncEvery` and `verifyEvery`. */
import * as v from "valibot";
import { exactBytes } from "../../format/bytes.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import {
  storageBytesDefault,
  storageBytesMax,
  storageBytesMin,
  storageBytesStep,
} from "../../model/storage/replication.ts";
import {
  formatSyncEvery,
  isSyncInterval,
  syncEveryMsMax,
  syncEveryMsMin,
  syncOff,
} from "../../model/storage/sync-interval.ts";
import type { Form } from "../tables/field.ts";
import { optional } from "../tables/forms.ts";
import { parseBytes, parseDuration } from "../values/quantity.ts";
import { parsedText } from "./text-schemas.ts";
import {
  formatVerifyEvery,
  isVerifyInterval,
  verifyEveryMsMax,
  verifyEveryMsMin,
  verifyOff,
} from "../../model/storage/verification.ts";

/** One copy is a plain volume, which the spec expresses by omitting the field. */
export function parseCopies(text: string): Outcome<2 | undefined, string> {
  if (text === "1") return ok(undefined);
  return text === "2"
    ? ok(2)
    : refused("is not 1 or 2: a volume has at most two copies; use backups for more");
}

export function parseStorage(text: string): Outcome<number, string> {
  const bytes = parseBytes(text, "bytes", storageBytesMin);
  if (!bytes.ok) return bytes;
  if (bytes.value === 0) return refused(`is less than ${exactBytes(storageBytesMin)}`);
  return bytes.value > storageBytesMax ? refused(`is more than ${exactBytes(storageBytesMax)}`) : bytes;
}

/** Refuses `0`, which could mean both "never" and "after every write". YAML 1.1 tools rewrite `off` as `false`. */
export function parseSyncEvery(text: string): Outcome<number, string> {
  if (text === "off" || text === "false") return ok(syncOff);
  const interval = parseDuration(text);
  if (interval.ok && isSyncInterval(interval.value)) return interval;
  return refused(
    `is not a duration from ${formatSyncEvery(syncEveryMsMin)} to ${formatSyncEvery(syncEveryMsMax)}, or off`,
  );
}

export function parseVerifyEvery(text: string): Outcome<number, string> {
  if (text === "off" || text === "false") return ok(verifyOff);
  const interval = parseDuration(text);
  if (interval.ok && isVerifyInterval(interval.value)) return interval;
  return refused(
    `is not a duration from ${formatVerifyEvery(verifyEveryMsMin)} to ${formatVerifyEvery(verifyEveryMsMax)}, or off`,
  );
}

/** The spec expresses the default, `lease`, by omitting the field. */
export function parseFailover(text: string): Outcome<"fast" | undefined, string> {
  if (text === "lease") return ok(undefined);
  return text === "fast" ? ok(text) : refused("is not fast or lease");
}

export const failoverForm: Form<"fast" | undefined> = {
  schema: v.optional(parsedText("fast or lease", parseFailover), "lease"),
  write: String,
};

export const copiesForm: Form<2 | undefined> = {
  schema: v.optional(parsedText("1 or 2", parseCopies), "1"),
  write: String,
};

export const storageForm: Form<number | undefined> = {
  ...optional(parsedText("an amount of bytes such as 20Gi", parseStorage), exactBytes),
  canonical: (bytes) => {
    const rounded = Math.ceil(bytes / storageBytesStep) * storageBytesStep;
    return rounded === storageBytesDefault ? undefined : rounded;
  },
};

export const syncEveryForm: Form<number | undefined> = optional(
  parsedText("a duration such as 1s, or off", parseSyncEvery),
  formatSyncEvery,
);

export const verifyEveryForm: Form<number | undefined> = optional(
  parsedText("a duration such as 1d, or off", parseVerifyEvery),
  formatVerifyEvery,
);
