/** Schema of the current resource usage of a node and its containers, for peer messages and the API. */
import * as v from "valibot";
import type { NodeUsageView } from "../../model/usage/usage.ts";
import type { Checked, FieldsOf } from "../schemas/template.ts";
import { peerViewRules, trafficEntries } from "./deployments.ts";
import { awakeKinds, sleepStatuses } from "../../model/deployment/sleep.ts";
import type { ViewRules } from "./view-rules.ts";

const text = v.string();
const number = v.number();

export function nodeUsageViewOf(is: ViewRules): Checked<NodeUsageView> {
  return is.object({
    node: text,
    nodeName: text,
    atMs: number,
    machine: is.object({
      cpuMicros: number,
      cpuCount: is.count,
      memoryBytes: is.count,
      memoryTotalBytes: is.count,
    }),
    containers: v.array(
      is.object({
        namespace: text,
        name: text,
        replica: is.count,
        container: text,
        id: text,
        sleep: v.exactOptional(is.word(sleepStatuses)),
        awake: v.exactOptional(
          v.array(
            is.object({
              kind: is.word(awakeKinds),
              agoMs: v.exactOptional(number),
              address: v.exactOptional(text),
              port: v.exactOptional(is.count),
            }),
          ),
        ),
        cpuMicros: number,
        cpuWaitMicros: v.exactOptional(number),
        throttledPeriods: v.exactOptional(is.count),
        memoryBytes: is.count,
        isMemoryUnknown: v.exactOptional(v.literal(true)),
        memoryLimitBytes: is.count,
        pids: is.count,
        readBytes: is.count,
        writtenBytes: is.count,
        receivedBytes: is.count,
        sentBytes: is.count,
      }),
    ),
    traffic: v.exactOptional(v.array(is.object({ namespace: text, name: text, ...trafficEntries }))),
  } satisfies FieldsOf<NodeUsageView>);
}

export const nodeUsageViewSchema = nodeUsageViewOf(peerViewRules);
