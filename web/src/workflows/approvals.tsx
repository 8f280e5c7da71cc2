/* The list of open approvals, and the approvals of a run whose other steps the user may not see. */
import { ApiError, call } from '../api/api';
import { useLoad } from '../api/load';
import type { ApprovalStatus } from '../api/types';
import { type Found, Pager, scan, usePages } from '../ui/list';
import { Empty, Heading, Shown } from '../ui/ui';
import { Approvals } from './approval';

const REFRESH_MS = 5000;
const ROWS = 10;

export const listApprovals = (rows: number, token = ''): Promise<Found<ApprovalStatus>> =>
  scan(
    async (page_token, missing) => {
      const page = await call('ListApprovals', { page_size: Math.min(missing, 1000), page_token });
      return { items: page.approvals, next: page.next_page_token };
    },
    rows,
    token,
  );

/* Returns the approvals of the run @id without reading the run. If it has several, these are the open ones and the @known steps. */
export async function approvalsOfRun(id: string, known: string[]): Promise<ApprovalStatus[]> {
  const read = async (step: string): Promise<ApprovalStatus> => (await call('GetApproval', { id, step })).approval;
  try {
    return [await read('')];
  } catch (e) {
    if (!(e instanceof ApiError && e.status < 500)) throw e;
  }
  const open = (await listApprovals(Infinity)).items.filter((a) => a.run_id === id).map((a) => a.step);
  const found = await Promise.allSettled([...new Set([...known, ...open])].filter(Boolean).map(read));
  return found.flatMap((x) => (x.status === 'fulfilled' ? [x.value] : []));
}

export function ApprovalsPage() {
  const pages = usePages();
  const loaded = useLoad(pages.token, () => listApprovals(ROWS, pages.token), REFRESH_MS);
  return (
    <>
      <Heading title="Approvals" />
      <Shown of={loaded}>
        {({ items, next }) => (
          <>
            {items.length === 0 && (
              <Empty title="No approval is open">A run appears here when it reaches an approval step of its workflow.</Empty>
            )}
            <Approvals of={items} reload={loaded.reload} />
            <Pager pages={pages} next={next} toTop />
          </>
        )}
      </Shown>
    </>
  );
}
