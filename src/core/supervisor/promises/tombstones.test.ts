import { expect, test } from "bun:test";
import { supervisorDefaults } from "../options.ts";
import { SupervisorMachine } from "../machine.ts";

test.each([0, 4e12])("a tombstone dated %d lasts for its time after a restart", (atMs) => {
  const machine = new SupervisorMachine(supervisorDefaults);
  const records = [{ kind: "tombstone", promise: "g/1", atMs }] as const;
  machine.step({ kind: "start", records, containers: [], endpoints: [], wallMs: 2e12 }, 0);
  machine.step({ kind: "wall-clock", offsetMs: 3e12 }, supervisorDefaults.forgetAfterMs - 1);
  expect(machine.released().has("g/1")).toBe(true);
  machine.step({ kind: "timeout" }, supervisorDefaults.forgetAfterMs);
  expect(machine.released().has("g/1")).toBe(false);
});
