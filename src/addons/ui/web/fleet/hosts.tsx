/** The ingress table on the start page, and the host links on a deployment's page. */
import { useState } from "preact/hooks";
import { formatTarget, namesTable } from "../../../../client/ingress/cells.ts";
import type { NameRow } from "../../../../client/ingress/overview.ts";
import type { FleetViewModel } from "../../state/view-model.ts";
import { hrefOf } from "../route.ts";
import { sentence } from "../sentences.ts";
import { Hint } from "../problem.tsx";
import { More, Name } from "../widgets.tsx";

/** A host name, shown as a link unless the host is closed or routes to another deployment. */
export function HostLink({ row: { url, name, kind, takenBy } }: { readonly row: NameRow }) {
  if (url === undefined || kind === "closed" || takenBy !== undefined) return <Name text={name} />;
  return (
    <a class="site" href={url} target="_blank" rel="noopener noreferrer">
      <Name text={name} />
    </a>
  );
}

const namesFew = 20;

export function IngressTable({
  viewModel: { entrance: ingress, rows: deployments, nowMs },
}: {
  readonly viewModel: FleetViewModel;
}) {
  const [isAll, setAll] = useState(false);
  if (ingress === undefined) return null;
  const { titles, figureTitles, rows } = namesTable(ingress.names, nowMs);
  const troubled = new Set(ingress.problems.map(({ deployment, host }) => `${deployment} ${host}`));
  // Problems are normally shown on a deployment's row. A user who sees only one namespace has no row for the
  // ingress deployment, so the ingress's own problems are shown here.
  const withoutRow = ingress.problems.filter(
    (one) => !deployments.some(({ name }) => name === one.deployment),
  );
  return (
    <section class="names">
      <h2 id="names">Ingress</h2>
      {rows.length === 0 ? (
        <p class="muted">
          No deployment has a host yet. Add one to a manifest with <code>hosts: [shop.example.org]</code>.
        </p>
      ) : (
        <div class="scrolls">
          <table class="plain" aria-labelledby="names">
            <thead>
              <tr>
                {[...titles, ...figureTitles].map((title, at) => (
                  <th key={title} scope="col" class={at < titles.length ? undefined : "figure"}>
                    {title}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {rows.slice(0, isAll ? undefined : namesFew).map(({ row, words, figures }) => (
                <tr key={`${row.name} ${row.deployment}`}>
                  <th scope="row">
                    {(row.kind === "closed" || troubled.has(`${row.deployment} ${row.host}`)) && (
                      <i class="dot fails" role="img" aria-label="Has a problem:" />
                    )}
                    <HostLink row={row} />
                  </th>
                  <td data-title={titles[1]}>
                    <a href={hrefOf(row.deployment)}>
                      <Name text={formatTarget(row)} />
                    </a>
                  </td>
                  {words.slice(2).map((cell, at) => (
                    <td key={titles[at + 2]} data-title={titles[at + 2]} class="whole">
                      {cell}
                    </td>
                  ))}
                  {figures.map((cell, at) => (
                    <td key={figureTitles[at]} data-title={figureTitles[at]} class="figure">
                      {cell}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <More count={rows.length} few={namesFew} isAll={isAll} onChange={setAll} />
      {withoutRow.map((problem) => (
        <p key={problem.kind}>
          <span class="bad">{sentence(problem.what)}</span> <Hint {...problem} />
        </p>
      ))}
      {rows.length > 0 && <small>{ingress.notes.map(sentence).join(" ")}</small>}
    </section>
  );
}
