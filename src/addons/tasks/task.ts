/**
 * Converts between a task in Orion's JSON format (github.com/bit2swaz/orion, `internal/task`) and a
 * deployment.
 */
import { asRegistryImage } from "../../model/images/own-image.ts";
import { taskLabel } from "../../model/jobs/run-wait.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import type { ManifestFields } from "../addon.ts";
import { isMap } from "../../model/is-map.ts";

const states = { pending: 0, scheduled: 1, running: 2, completed: 3, failed: 4 } as const;
/** Go's zero time. */
const zeroTime = "0001-01-01T00:00:00Z";
const entriesMax = 64;

type Texts = Readonly<Record<string, string>>;

export interface Task {
  readonly ID: string;
  readonly Name: string;
  readonly NodeID: string;
  readonly State: (typeof states)[keyof typeof states];
  readonly Image: string;
  readonly Command: readonly string[] | null;
  readonly Memory: number;
  readonly Disk: number;
  readonly Cpu: number;
  readonly NodeSelectors: Texts | null;
  readonly ExposedPorts: Readonly<Record<string, object>> | null;
  readonly PortBindings: Texts | null;
  readonly RestartPolicy: string;
  readonly StartTime: string;
  readonly FinishTime: string;
}

export const invalid = (message: string): Error => new ProblemError({ code: "invalid-request", message });

const isText = (value: unknown): value is string => typeof value === "string";
const isName = (value: unknown): value is string => isText(value) && value.length <= 255;
const isAmount = (value: unknown): value is number => typeof value === "number" && value >= 0;
const isBytes = (value: unknown): value is number => isAmount(value) && Number.isSafeInteger(value);
const isStringArray = (value: unknown): value is string[] => Array.isArray(value) && value.every(isText);
const isMapOf =
  <T>(is: (value: unknown) => value is T) =>
  (value: unknown): value is Record<string, T> =>
    isMap(value) && Object.keys(value).length <= entriesMax && Object.values(value).every(is);

/**
 * Parses a task as Go's JSON decoder would: field names are case-insensitive, the last duplicate wins, and
 * `null` and unknown fields are ignored. Throws ProblemError.
 */
export function readTask(json: unknown, id: string, now: string): Task {
  if (!isMap(json)) throw invalid("expected a JSON object");
  const fields = new Map<string, unknown>(
    Object.entries(json).map(([name, value]) => [name.toLowerCase(), value]),
  );
  const field = <T>(name: keyof Task, is: (value: unknown) => value is T, what: string): T | null => {
    const value = fields.get(name.toLowerCase()) ?? null;
    if (value === null || is(value)) return value;
    throw invalid(`${name}: expected ${what}`);
  };
  const text = (name: keyof Task): string => field(name, isName, "a string of at most 255 characters") ?? "";
  const bytes = (name: keyof Task): number => field(name, isBytes, "a whole number of bytes") ?? 0;
  const texts = `an object with at most ${entriesMax} short strings`;
  const exposed = field("ExposedPorts", isMapOf(isMap), `an object such as {"80/tcp": {}}`);
  return {
    ID: id,
    Name: text("Name"),
    NodeID: "",
    State: states.pending,
    Image: text("Image"),
    Command: field("Command", isStringArray, "an array of strings"),
    Memory: bytes("Memory"),
    Disk: bytes("Disk"),
    Cpu: field("Cpu", isAmount, "a number of cores") ?? 0,
    NodeSelectors: field("NodeSelectors", isMapOf(isName), texts),
    ExposedPorts: exposed && Object.fromEntries(Object.keys(exposed).map((port) => [port, {}])),
    PortBindings: field("PortBindings", isMapOf(isName), texts),
    RestartPolicy: text("RestartPolicy"),
    StartTime: now,
    FinishTime: zeroTime,
  };
}

export const deploymentOf = (id: string): string => `task-${id}`;

/** Maps Docker's restart policies, which Orion passes through, to Muster's. */
const restarts = new Map([
  ["", "never"],
  ["no", "never"],
  ["always", "always"],
  ["unless-stopped", "always"],
  ["on-failure", "on-failure"],
]);

/**
 * Returns the task's manifest. Fields are copied individually, so that a request cannot set any other
 * manifest field. Throws ProblemError.
 */
export function manifestOf({ Command, ...task }: Task): ManifestFields {
  const restart = restarts.get(task.RestartPolicy);
  if (task.Image === "") throw invalid("Image: this field is required");
  if (restart === undefined)
    throw invalid("RestartPolicy: expected no, always, unless-stopped or on-failure");
  // Every Orion node has the label role=manager, so that selector matches all nodes and is dropped.
  const selectors = Object.entries(task.NodeSelectors ?? {}).filter(
    ([key, value]) => key !== "role" || value !== "manager",
  );
  if (selectors.some(([key]) => !/^[\w./-]+$/.test(key)))
    throw invalid("NodeSelectors: expected valid label names");
  return {
    name: deploymentOf(task.ID),
    // The label omits the command, because users with the viewer role can read labels but must not see commands.
    labels: { [taskLabel]: JSON.stringify(task) },
    image: asRegistryImage(task.Image),
    ...(Command === null || Command.length === 0 ? {} : { command: Command }),
    restart,
    resources: { memory: task.Memory, cpu: `${Math.ceil(Math.round(task.Cpu * 1e6) / 1e3)}m` },
    ports: Object.entries(task.PortBindings ?? {}).map(([inside, outside]) => {
      const [, container, protocol = "tcp"] = /^(\d+)(?:\/(tcp|udp))?$/.exec(inside) ?? [];
      const [, isPublic, number] = /^(0\.0\.0\.0:)?(\d*)$/.exec(outside) ?? [];
      if (container === undefined || number === undefined)
        throw invalid(`PortBindings: expected entries such as "80/tcp": "8080"`);
      return {
        container,
        protocol,
        published: Number(number) === 0 ? "auto" : number,
        ...(isPublic && { public: true }),
      };
    }),
    ...(selectors.length === 0 ? {} : { place: { on: selectors.map(([key, value]) => `${key}=${value}`) } }),
  };
}

/**
 * Returns whether the task was interrupted: the task's node was lost and is no longer awaited, or the node
 * restarted and has no exit code for the task.
 */
export function isInterrupted(
  view: Pick<DeploymentView, "desired" | "replicas" | "templateHash" | "wait">,
): boolean {
  const current = view.replicas.filter(({ templateHash }) => templateHash === view.templateHash);
  return view.desired > 0 && view.wait === undefined && current.length > 0 && current.every(isLost);
}

function isLost({ phase, exitCode }: ReplicaView): boolean {
  return phase === "broken" || (phase === "completed" && exitCode === undefined);
}

/**
 * Returns the task that a deployment represents, or undefined. The `muster.task` label is validated, because
 * any editor of the namespace can set that label.
 */
export function taskIn({ name, status, spec: { template }, replicas }: DeploymentView): Task | undefined {
  if (status !== "active") return undefined;
  try {
    const stored: Task = JSON.parse(template.labels[taskLabel] ?? "");
    if (deploymentOf(stored.ID) !== name) return undefined;
    const task = {
      ...readTask(stored, stored.ID, stored.StartTime),
      Command: template.containers[0]?.command ?? null,
    };
    const replica = replicas.find((one) => !isLost(one) && one.phase !== "releasing");
    if (replica === undefined) return task;
    const { phase, nodeName: NodeID, exitCode, sinceMs } = replica;
    if (phase === "completed") {
      const State = exitCode === 0 ? states.completed : states.failed;
      return { ...task, NodeID, State, FinishTime: new Date(sinceMs).toISOString() };
    }
    const State =
      phase === "running" ? states.running : phase === "backoff" ? states.failed : states.scheduled;
    return { ...task, NodeID, State };
  } catch {
    return undefined;
  }
}
