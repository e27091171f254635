// The screens about one service.
import { screenURL } from '../ui/router.ts';
import { Tabs } from '../ui/tabs.tsx';
import { escapeInvisible } from '../ui/words.tsx';

/** Links between the screens about a service. */
export const ServiceTabs = ({ name }: { name: string }) => (
  <Tabs label={escapeInvisible(name)} tabs={[['Instances', screenURL('services', name)], ['Calls', screenURL('services', name, 'calls')]]} />
);
