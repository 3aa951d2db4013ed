/** A job's schedule, next run and latest results. */
import type { JobRow } from "../../state/job-row.ts";
import { Table } from "../table.tsx";

const heads = ["Run", "Due", "Result"];

export function Runs({ job: { schedule, next, runs } }: { readonly job: JobRow }) {
  return (
    <section>
      <h2>Runs</h2>
      {schedule !== undefined && (
        <p>
          Schedule: <code>{schedule}</code>
        </p>
      )}
      {next !== undefined && <p>The next run is {next}.</p>}
      {runs.length === 0 && <p class="muted">There has been no run yet.</p>}
      <Table heads={heads} items={runs}>
        {({ number, due, result, isBad }, at) => (
          <tr key={at}>
            <th scope="row" class="number">
              {number}
            </th>
            <td class="whole">{due}</td>
            <td class={isBad ? "bad" : undefined}>{result}</td>
          </tr>
        )}
      </Table>
    </section>
  );
}
