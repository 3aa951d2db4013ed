/**
 * How this very program is started: a compiled one holds its sources, a run from sources names them. The engine's own flags come
 * along: they keep it from taking settings and code from the directory it is in (packaging/npm/muster).
 */
export function selfCommand(): readonly string[] {
  return Bun.main.startsWith("/$bunfs/")
    ? [process.execPath]
    : [process.execPath, ...process.execArgv, Bun.main];
}

/**
 * The same for what this process starts while it lives: the very file that it runs, also when another build has taken its place
 * meanwhile. The two ends of a pipe are then of one build.
 */
export function childCommand(): readonly string[] {
  const [, ...words] = selfCommand();
  return [`/proc/${process.pid}/exe`, ...words];
}
