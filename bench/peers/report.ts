/** Formats the samples as the README's table, and as the table of the results page. */
import { median } from "../node/measure.ts";
import { type Subject, subjects } from "./plan.ts";

const rows = {
  start: { title: "replica start", unit: " s" },
  pull: { title: "first pull and start of a large image", unit: " s" },
  follower: { title: "follower failover", unit: " s" },
  leader: { title: "leader failover", unit: " s" },
  "image-failover": { title: "failover of one replica with a large image", unit: " s" },
  majority: { title: "majority loss", unit: " s" },
  "idle-memory": { title: "idle memory per machine", unit: " MiB" },
  "idle-cpu": { title: "idle CPU per machine", unit: "%" },
  "busy-failover": { title: "failover", unit: " s" },
  "busy-memory": { title: "memory per machine", unit: " MiB" },
  "busy-cpu": { title: "CPU per machine", unit: "%" },
};

export interface Measurement {
  readonly row: keyof typeof rows;
  /** Null if the cluster did not recover. */
  readonly value: number | null;
  /** The share of all cores that processes outside the cluster used meanwhile. */
  readonly otherCpu: number;
  /** The number of replicas that lost power. */
  readonly lost?: number;
}

export interface Sample extends Measurement {
  /** The time at which the run began. */
  readonly run: string;
  readonly subject: Subject;
  readonly services: number;
}

const line = (cells: readonly string[]): string => `| ${cells.join(" | ")} |`;
const header = (...cells: string[]): string[] => [line(cells), `${"|---".repeat(cells.length)}|`];
const valuesOf = (samples: readonly Sample[]): number[] => samples.map(({ value }) => value ?? Infinity);
const percent = (share: number): string => `${Math.round(100 * share)}%`;

function titleOf({ row, services }: Sample): string {
  return `${row.startsWith("busy") ? `${services} services: ` : ""}${rows[row].title}`;
}

function format(value: number, digits: number, unit = ""): string {
  if (value === Infinity) return "waits";
  return `${value >= 10 ** (digits - 1) ? Math.round(value) : value.toPrecision(digits)}${unit}`;
}

function formatMedian(samples: readonly Sample[], digits: number): string | undefined {
  return samples[0] && format(median(valuesOf(samples)), digits, rows[samples[0].row].unit);
}

export function formatSample(sample: Sample): string {
  const lost = sample.lost === undefined ? "" : `lost replicas: ${sample.lost}; `;
  return `${sample.subject}, ${titleOf(sample)}: ${formatMedian([sample], 3)} (${lost}other processes: ${percent(sample.otherCpu)})`;
}

/** Returns both tables. Each figure comes from the last run that measured it. */
export function formatReport(samples: readonly Sample[]): string {
  const summary = header("three machines", "Muster", "Swarm", "Nomad", "Kubernetes");
  const details = header(
    "Measurement",
    "Subject",
    "Median",
    "Ratio to Muster",
    "Samples",
    "Lost replicas",
    "CPU share of other processes",
  );
  const ordered = Object.keys(rows).flatMap((name) => samples.filter(({ row }) => row === name));
  for (const [title, ofRow] of Map.groupBy(ordered, titleOf)) {
    const latest = (name: string): Sample[] =>
      ofRow.filter(({ subject }) => subject === name).filter(({ run }, _, all) => run === all.at(-1)?.run);
    const cells = ["muster", "swarm", "nomad", "kubernetes"].map((name) => {
      const [plain, tuned] = [formatMedian(latest(name), 2), formatMedian(latest(`${name}-tuned`), 2)];
      if (plain !== undefined) return tuned === undefined ? plain : `${plain} (tuned: ${tuned})`;
      return tuned === undefined || tuned === "waits" ? (tuned ?? "not measured") : `tuned: ${tuned}`;
    });
    // The summary has no column for Docker, which is the only peer of the first pull.
    if (title !== rows.pull.title) summary.push(line([title, ...cells]));
    for (const [at, subject] of subjects.filter((name) => latest(name).length > 0).entries()) {
      const own = latest(subject);
      const ratio = median(valuesOf(own)) / median(valuesOf(latest("muster")));
      const lists = [
        valuesOf(own).map((value) => format(value, 3)),
        own.flatMap(({ lost }) => lost ?? []),
        own.map(({ otherCpu }) => percent(otherCpu)),
      ];
      const figures = [formatMedian(own, 3) ?? "", Number.isFinite(ratio) ? format(ratio, 3) : ""];
      details.push(
        line([at === 0 ? title : "", subject, ...figures, ...lists.map((list) => list.join(", "))]),
      );
    }
  }
  return [...summary, "", ...details].join("\n");
}
