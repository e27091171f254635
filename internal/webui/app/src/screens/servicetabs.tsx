// Tab navigation for a service's screens.
import { screenURL } from '../ui/router.ts';
import { Tabs } from '../ui/tabs.tsx';
import { escapeInvisible } from '../ui/display.tsx';

/** Renders the tabs for a service. */
export const ServiceTabs = ({ name }: { name: string }) => (
  <Tabs label={escapeInvisible(name)} tabs={[['Instances', screenURL('services', name)], ['Topology', screenURL('services', name, 'calls')]]} />
);
