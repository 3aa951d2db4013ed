/** Makes the secondary of a shared replicated volume keep a user's images, so that a failover needs no registry. */
import type { Instant } from "../../machine.ts";
import type { Controller, LeaderStep } from "../leader/leader-step.ts";
import { withFailoverVersion } from "../scheduling/filling.ts";
import { prepareEffect } from "../scheduling/preparation.ts";
import { isServing } from "../state.ts";
import { followedNodes } from "./volume-nodes.ts";

export class StandbyController implements Controller {
  #request = "";
  #repeatAt: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#repeatAt;
  }

  advance(step: LeaderStep): void {
    const { state, fleet, now, options } = step;
    const isUser = step.volumes.size > 0 && state.spec.holder === undefined;
    const node = isUser ? fleet.alive.get(followedNodes(step)?.secondary ?? "") : undefined;
    const promise = node && state.promises.values().find(isServing);
    if (node === undefined || promise === undefined || state.spec.template.oneOff !== undefined) {
      this.#repeatAt = undefined;
      return;
    }
    const failover = withFailoverVersion(state, promise);
    const request = [node.id, node.life, failover.templateHash, state.pins.has(failover.templateHash)].join();
    if (request === this.#request && now < (this.#repeatAt ?? now)) return;
    [this.#request, this.#repeatAt] = [request, now + options.secondaryCheckMs];
    step.emit({ ...prepareEffect(failover, node.id, promise), isStandby: true });
  }
}
