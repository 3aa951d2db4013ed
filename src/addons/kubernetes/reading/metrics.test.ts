import { expect, test } from "bun:test";
import { usageOf } from "./metrics.ts";

test("the metrics of a container omit a memory use that is unknown", () => {
  expect(usageOf({ cpuMillis: 5, memoryBytes: 2_048 })).toEqual({ cpu: "5m", memory: "2Ki" });
  expect(usageOf({ cpuMillis: 5, memoryBytes: 0, isMemoryUnknown: true })).toEqual({ cpu: "5m" });
});
