// Acts when the process ends, above all to release the leases, for which all writes of the cluster would wait.
// There is no listener for SIGTERM, because it would change when and how the process ends.

/** With `exiting`, the event loop may never run again. */
type Release = (exiting: boolean) => void;

const releases = new Set<Release>();

/** Calls `release` once if the process is about to end. The result cancels that. */
export function atExit(release: Release): () => void {
  if (releases.size === 0) process.on('beforeExit', onIdle).on('exit', onExit);
  releases.add(release);
  return () => {
    releases.delete(release);
    if (releases.size === 0) unlisten();
  };
}

function onIdle(): void {
  releaseAll(false);
}

function onExit(): void {
  releaseAll(true);
}

function releaseAll(exiting: boolean): void {
  for (const release of releases) release(exiting);
  releases.clear();
  unlisten();
}

function unlisten(): void {
  process.off('beforeExit', onIdle).off('exit', onExit);
}
