/** The invariants that must hold after the faults have ended and a simulated node has converged. */
import { assert, defined } from "../../../model/assert.ts";
import { containerLabel, promiseLabel } from "../../../model/container/labels.ts";
import type { SimulatedNode } from "./simulated-node.ts";
import { canEnd } from "./simulated-terms.ts";

export function checkAtRest({ agent, awards, machine }: SimulatedNode): void {
  for (const [promise, { io }] of machine.mounts.all) {
    const phase = agent?.get(promise)?.report.phase;
    assert(phase === "running" && io !== "failed", `K14: ${promise} is ${phase} with a ${io} mount`);
  }
  for (const { terms, isAdmitted, isReleased, report } of awards.values()) {
    const running = machine.running().filter((one) => one.labels[promiseLabel] === terms.id);
    if (isReleased) {
      assert(report?.phase === "stopped", `K8: ${terms.id} was released and is ${report?.phase}`);
      assert(running.length === 0, `K8: ${terms.id} was released but is still running`);
      continue;
    }
    const view = agent?.get(terms.id);
    if (!isAdmitted && view === undefined) continue;
    assert(view !== undefined, `K1: ${terms.id} was acknowledged but is lost`);
    const { phase, ready, seq } = view.report;
    assert(report === undefined || report.seq === seq, `K7: the leader has a stale report of ${terms.id}`);
    if (phase === "completed") {
      assert(canEnd(terms.template), `K9: ${terms.id} completed although it must always restart`);
      continue;
    }
    assert(phase === "running", `K9: ${terms.id} is promised and ${phase}: ${view.report.message}`);
    const { containers, message } = view.report;
    const hasFailed = containers.some((one) => one.phase === "completed" && one.exitCode !== 0);
    assert(ready !== hasFailed, `K9: ${terms.id} runs and is ${ready ? "" : "not "}ready: ${message}`);
    assert(ready || message !== undefined, `K9: ${terms.id} does not say why it is not ready`);
    for (const { name, isInit, phase: its } of containers) {
      const count = running.filter(({ labels }) => labels[containerLabel] === name).length;
      const wanted = isInit || its === "completed" ? 0 : 1;
      assert(count === wanted, `K9: ${terms.id} has ${count} ${name} running, and it is ${its}`);
    }
  }
  for (const { id, labels } of machine.containers.values()) {
    const promise = defined(labels[promiseLabel], "a label");
    assert(agent?.get(promise) !== undefined, `K8: ${id} exists without a promise`);
  }
  const held = agent?.entries().length ?? 0;
  assert(machine.endpoints.size <= held, "K8: an endpoint exists without a promise");
}
