/* Shows a message of the node or of the dashboard, with local times and with links to the jobs that it names. */
import { link, route } from './route';
import { isJobId, plain, withLocalTimes } from './words';

/* A candidate must not be part of a longer name, a path or an address. */
const CANDIDATE = /((?<![\w./@=-])j[0-9a-z]+(?![\w/@=-]|\.\w))/;

/* A word such as "j2ee" is a valid id, so a text that a user has written must be shown without links. */
export function Message({ text, isOneLine = true }: { text: string; isOneLine?: boolean }) {
  const here = link(...route.value.path);
  const parts = plain(withLocalTimes(text), isOneLine).split(CANDIDATE);
  return (
    <>
      {parts.map((part, i) =>
        i % 2 === 1 && isJobId(part) && link('jobs', part) !== here ? (
          <a class="underline" href={link('jobs', part)}>
            {part}
          </a>
        ) : (
          part
        ),
      )}
    </>
  );
}
