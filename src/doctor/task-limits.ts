/** The check of systemd's limit on the processes and threads in Muster's units. */
import { withCommands } from "./advice.ts";
import { ok, warning, type Finding } from "./finding.ts";
import { tryProgram } from "./try-program.ts";

const check = "tasks";
/** Enough for four containers at their own default limit. */
const tasksMin = 16_384;
const usedShareMax = 0.9;

export async function checkTaskLimits(): Promise<Finding> {
  const shown = await tryProgram([
    "systemctl",
    "show",
    "--property=Id,TasksMax,TasksCurrent",
    "muster-*.scope",
  ]);
  return taskLimitFinding(shown?.out ?? "");
}

/** Evaluates the output of `systemctl show`. */
export function taskLimitFinding(properties: string): Finding {
  const limited = properties.split("\n\n").flatMap((block) => {
    const field = (name: string): string | undefined => new RegExp(`^${name}=(.+)`, "m").exec(block)?.[1];
    // `infinity` becomes NaN, which fails both comparisons.
    const [max, used] = [Number(field("TasksMax")), Number(field("TasksCurrent")) || 0];
    return max < tasksMin || used >= max * usedShareMax ? { unit: field("Id"), max, used } : [];
  });
  if (limited.length === 0) return ok(check, "systemd sets no low limit on the containers' processes");
  const uses = limited.map(({ unit, max, used }) => `${unit} uses ${used} of ${max} processes and threads`);
  return warning(
    check,
    `${uses.join("; ")}; at that limit, no container can start a process`,
    withCommands(
      "to remove the limit, run as root",
      limited.map(({ unit }) => `systemctl set-property --runtime ${unit} TasksMax=infinity`),
    ),
  );
}
